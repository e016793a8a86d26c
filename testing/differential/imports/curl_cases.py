"""Generates curl commands.

bash and PowerShell run the text of the commands. Without a `cmd.exe`, curl gets the words that
were quoted for it. The quoting of browsers follows their developer tools.
"""

import re
import shlex
from collections.abc import Callable
from pathlib import Path
from random import Random

from .dice import Dice

WORDS = [
    "a",
    "x1",
    "two words",
    "a&b=c",
    "Köln",
    "50%",
    "a+b",
    "it's",
    'say "hi"',
    "$5",
    "c:\\dir",
    "#1",
    "a;b",
    "^_^",
    "(x)",
    "<b>",
    "a|b",
    "`q`",
    "!",
    "%41",
    "日本",
    "😀",
    "*",
    "~",
    "${x}",
    "{{y}}",
    "@home",
]
PATHS = [
    "/json",
    "/a/b",
    "/a%20b",
    "/login",
    "/s404",
    "/r302/json",
    "/r307/json",
    "/r301/login",
    "/r303/json",
    "/",
    "",
    "/a/../b",
    "/x;v=1",
    "/cut",
]
QUERIES = ["", "", "?a=1", "?a=1&b=2&a=3", "?q=a+b%2Bc", "?flag", "?a=&=b", "?u=%2f%zz", "#part", "?x=1#part"]
QUIET = [
    ["-s"],
    ["-sS"],
    ["-v"],
    ["-i"],
    ["-o", "out"],
    ["-w", "%{http_code}"],
    ["--no-buffer"],
    ["--fail"],
    ["-D", "head"],
    ["--max-time", "30"],
    ["--keepalive-time", "9"],
    ["--compressed"],
    ["--no-progress-meter"],
    ["--sil"],
]


def ansi(text: str, escapes: str) -> str:
    replaced = re.sub(
        escapes,
        lambda it: "".join(f"\\u{unit:04x}" for unit in units(it[0])),
        text.replace("\\", "\\\\").replace("'", "\\'").replace("\n", "\\n").replace("\r", "\\r"),
    )
    return f"$'{replaced}'"


def units(text: str) -> list[int]:
    data = text.encode("utf-16-be")
    return [int.from_bytes(data[at : at + 2], "big") for at in range(0, len(data), 2)]


def chrome_bash(text: str) -> str:
    return ansi(text, r"[\0-\x1f\x7f-\x9f!]") if re.search(r"[\0-\x1f\x7f-\x9f!']", text) else f"'{text}'"


def double_quoted(text: str) -> str:
    return '"' + re.sub(r'(["\\$`])', r"\\\1", text) + '"'


def backslashed(text: str) -> str:
    return re.sub(r"([^\w\n])", r"\\\1", text).replace("\n", "$'\\n'") or "''"


def chrome_cmd(text: str) -> str:
    text = re.sub(r"[^a-zA-Z0-9\s_\-:=+~'/.,?;()*`]", r"^\g<0>", text.replace("\\", "\\\\").replace('"', '\\"'))
    return '^"' + re.sub(r"%(?=[a-zA-Z0-9_])", "%^", text).replace("\n", "^\n\n") + '^"'


def doubled_cmd(text: str) -> str:
    """Firefox until 2024, without its doubling of all backslashes, which curl sends."""
    text = re.sub(r'(\\*)(?=["%\n]|$)', r"\1\1", text).replace('"', '""').replace("%", '"%"').replace("\n", '"^\n\n"')
    return f'"{text}"'


def powershell(text: str) -> str:
    text = re.sub(r'[`$"]', r"`\g<0>", text)
    return '"' + re.sub(r"[^\x20-\x7e]", lambda it: "".join(f"$([char]{unit})" for unit in units(it[0])), text) + '"'


class Commands(Dice):
    def __init__(self, random: Random, port: int) -> None:
        super().__init__(random)
        self.port = port
        self.shell = ["bash"]
        # The arguments of a command that is quoted for `cmd.exe`, which curl gets without a shell.
        self.words: list[str] = []

    def word(self) -> str:
        return self.random.choice(WORDS)

    def url(self) -> str:
        start = self.pick("http://", "http://", "http://", "", "http://ann:p%40w@")
        return f"{start}127.0.0.1:{self.port}{self.pick(*PATHS)}{self.pick(*QUERIES)}"

    def json(self) -> str:
        text = self.word().replace("\\", "\\\\").replace('"', '\\"')
        return self.pick(f'{{"a":"{text}","n":1.50}}', f'{{\n  "a": ["{text}"], "password": "hunter22"\n}}', "[1, 2]")

    def body(self) -> list[str]:
        kind = self.random.randrange(12)
        if kind < 3:
            options = [
                ["-d", f"a={self.word()}"],
                ["--data", "a=1&b=x%20y"],
                ["--data-urlencode", f"q={self.word()}"],
                ["--data-urlencode", self.pick("=a b", "f@lines.txt", "a b")],
                ["-d", "@lines.txt"],
                ["--data-raw", self.word()],
                ["--data-binary", "@lines.txt"],
            ]
            return [word for _ in range(self.pick(1, 1, 2, 3)) for word in self.pick(*options)]
        if kind == 3:
            return [
                "-G",
                "--data-urlencode",
                f"q={self.word()}",
                *self.pick([], ["-d", "n=1"], ["--url-query", "z=a b"]),
            ]
        if kind < 6:
            return self.pick(
                ["--json", self.json()],
                ["-H", "Content-Type: application/json", "-d", self.json()],
                ["--json", "@a.json"],
            )
        if kind == 6:
            options = [
                ["-F", f"t={self.word().lstrip('@<(')}"],
                ["-F", "f=@lines.txt"],
                ["-F", "j=@a.json;type=application/json"],
                ["-F", "g=@a.bin;filename=b.png"],
                ["-F", "c=<lines.txt"],
                ["--form-string", f"s={self.word()}"],
                ["-F", 'q="a;b";type=text/html'],
            ]
            return [word for it in self.random.sample(options, self.pick(1, 2, 3)) for word in it]
        if kind == 7:
            return self.pick(
                ["-T", "lines.txt"], ["--data-binary", "@a.bin"], ["-I"], ["-d", ""], ["-H", "Content-Type:", "-d", "x"]
            )
        return []

    def options(self) -> list[str]:
        header = self.word().encode("ascii", "ignore").decode()
        return self.pick(
            ["-H", f"X-A: {header}"],
            ["-H", f"X-A: {header}"],
            ["--header", "accept:text/html"],
            ["-H", "X-Empty;"],
            ["-H", "Accept:"],
            ["-A", f"agent {header}"],
            ["-e", "http://ref.example/"],
            ["-r", "0-9"],
            ["-L"],
            ["-sL"],
            ["-u", f"bob:{self.word()}"],
            ["--oauth2-bearer", "t0k"],
            ["-H", "Authorization: Bearer abc.def"],
            ["-b", "a=1; b=2"],
            ["-b", "jar", "-c", "jar"],
            ["-H", "Host: shop.example"],
            ["-H", "@headers.txt"],
            ["-H", "Connection: close"],
            ["-L", "--max-redirs", "1"],
            ["--retry", "1"],
            ["-L", "--no-location"],
            *[["--post302"], ["--limit-rate", "1M"], ["-z", "20200101"]] * self.chance(0.15),
            self.pick(*QUIET),
            self.pick(*QUIET),
        )

    def handwritten(self) -> list[str]:
        body = self.body()
        groups = [body, *(self.options() for _ in range(self.random.randrange(4)))]
        if "-I" not in body and self.chance(0.25):
            groups.append(self.pick(["-X", self.pick("POST", "PUT", "PATCH", "DELETE", "GET", "PURGE")], ["-XPUT"]))
        urls, port = [self.url()], self.port
        if "-T" not in body and self.chance(0.15):
            urls = self.pick(
                [self.url(), self.url()],
                ["--url", self.url()],
                [f"http://127.0.0.1:{port}/{{a,b}}/[08-10:2]"],
                ["-g", f"http://127.0.0.1:{port}/?f[a]={{1}}"],
                [f"http://127.0.0.1:{port}/?f\\[a\\]=1"],
                ["--resolve", f"shop.invalid:{port}:127.0.0.2", f"http://shop.invalid:{port}/a"],
            )
        groups.append(urls)
        self.random.shuffle(groups)
        return [word for group in groups for word in group]

    def copied(self) -> tuple[str, str, list[tuple[str, str]], str | None]:
        """A request of a browser: its method, URL, headers and body."""
        url = f"http://127.0.0.1:{self.port}/json" + self.pick("", "?a=x%20y&b=%C3%B6", "?f[s]=open&w={%22a%22:1}")
        headers = [
            ("Accept", "text/html,*/*;q=0.8"),
            ("sec-ch-ua", '"Chromium";v="140", "Not=A?Brand";v="24"'),
            ("X-A", self.word().encode("ascii", "ignore").decode() or "a"),
        ]
        body = self.pick(None, self.json(), self.json(), "a=x+y&b=%26")
        if body:
            headers.append(
                ("Content-Type", "application/x-www-form-urlencoded" if "=x+y" in body else "application/json")
            )
        return self.pick("POST", "PUT") if body else self.pick("GET", "DELETE"), url, headers, body

    def as_curl(self, is_firefox: bool) -> list[str]:
        method, url, headers, body = self.copied()
        words = [url, "--globoff"] if is_firefox else [re.sub(r"[][{}]", r"\\\g<0>", url)]
        words += ["-X", method] * (method not in ("GET", "POST"))
        words += [word for name, value in headers for word in ("-H", f"{name}: {value}")]
        return words + ["-b", "sid=abc; x=1"] * self.chance(0.5) + (["--data-raw", body] if body else [])

    def web_request(self) -> str:
        method, url, headers, body = self.copied()
        lines = [
            "$session = New-Object Microsoft.PowerShell.Commands.WebRequestSession",
            '$session.UserAgent = "Mozilla/5.0"',
            '$session.Cookies.Add((New-Object System.Net.Cookie("sid", "abc", "/", "127.0.0.1")))',
        ]
        table = "\n  ".join(
            f"{powershell(name)}={powershell(value)}" for name, value in headers if name != "Content-Type"
        )
        words = [
            f"Invoke-WebRequest -UseBasicParsing -Uri {powershell(url)}",
            f"-Method {powershell(method)}",
            "-WebSession $session",
            f"-Headers @{{\n{table}\n}}",
        ]
        if body:
            text = (
                powershell(body) if body.isascii() else f"([System.Text.Encoding]::UTF8.GetBytes({powershell(body)}))"
            )
            words += [f"-ContentType {powershell(dict(headers)['Content-Type'])}", f"-Body {text}"]
        return "\n".join([*lines, " `\n".join(words)])

    def bash_extra(self) -> str:
        url = f"http://127.0.0.1:{self.port}"
        return self.pick(
            f'B={url}; export V=\'a b\'\ncurl "$B/v" -H "X-V: ${{V}}" -H "X-E: $OUTSIDE" 2>&1 | cat > out',
            f'T=$(curl -s {url}/json | jq -r .user.mail)\ncurl {url}/use -H "X-T: $T" && curl {url}/end # it\'s done',
            f'N=5\ncurl {url}/doc --data-binary @- <<EOF\n{{"n": $N,\n "t": "\\$x"}}\nEOF',
            f"echo '{{\"a\": 1}}' | curl {url}/pipe --json @-",
            f"O='-H X-O:1 -s'; curl $O {url}/o --next {url}/n -d a=1",
            f'curl {url}/c -d "$(cat lines.txt)" -H "X-D: ${{UNSET:-other}}"',
            f"curl -c jar {url}/login; curl -b jar {url}/me; curl {url}/guest",
        )

    def write(self, directory: Path) -> Path:
        for name, content in {
            "lines.txt": b"a=1\r\n&b=2\n",
            "a.json": b'{"k": 1}\n',
            "a.bin": b"\x00\xff\n",
            "headers.txt": b"X-F: 1\r\nX-G: 2\n",
        }.items():
            (directory / name).write_bytes(content)
        kind = self.random.random()

        def joined(program: str, words: list[str], quote: Callable[[str], str], between: str) -> str:
            quoted = [it if re.fullmatch(r"--?[a-zA-Z][a-zA-Z-]*", it) else quote(it) for it in words]
            return program + "".join((between if it.startswith("-") else " ") + it for it in quoted)

        if kind < 0.55:
            quote = self.pick(shlex.quote, shlex.quote, double_quoted, backslashed, chrome_bash)
            lines = [
                joined("curl", self.handwritten(), quote, self.pick(" ", " \\\n  ")) for _ in range(self.pick(1, 1, 2))
            ]
            text = "\n".join(lines + [self.bash_extra()] * self.chance(0.15))
        elif kind < 0.7:
            text = joined("curl", self.as_curl(self.chance(0.5)), chrome_bash, " \\\n  ")
        elif kind < 0.88:
            is_old = self.chance(0.35)
            self.words = self.as_curl(is_old or self.chance(0.3))
            text = (
                joined("curl", self.words, doubled_cmd, " ")
                if is_old
                else joined(self.pick("curl", "curl.exe"), self.words, chrome_cmd, " ^\n  ")
            )
        else:
            self.shell = ["pwsh", "-NoProfile", "-NonInteractive", "-File"]
            words = self.handwritten() + ["-H", "X-E: OUTSIDE"]
            text = (
                self.web_request()
                if self.chance(0.35)
                else joined("curl.exe", words, powershell, " `\n  ").replace("OUTSIDE", "$env:OUTSIDE")
            )
            text = "$env:OUTSIDE = 'own'\n" * self.chance(0.9) + text
        name = "commands.sh" if self.shell == ["bash"] else "commands.ps1"
        (directory / name).write_text(text + "\n", encoding="utf-8")
        return directory / name
