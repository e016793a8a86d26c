"""Writes a locustfile with its flags from a seed."""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random
from urllib.parse import quote

from .connections import AT_IMPORT, AT_RUN_TIME
from .target import FIXED, LAST

HEAD = """import io, os, time, gevent, requests
from locust import *
from locust.exception import *
from requests.adapters import HTTPAdapter, Retry
from requests.auth import HTTPDigestAuth
from probe import *
ROWS = open("rows.txt").read().split()
"""
PATHS = [
    "",
    "/",
    "/a",
    "/a/b",
    "/ab",
    "/a b",
    "/café",
    "/a/../b/./c",
    "/a//b",
    "//a",
    "/%7e%2f%zz",
    "/%7e%2f",
    "/a;p",
    "/a;",
]
PATHS += [
    "/a?",
    "/a?x=1&y",
    "/a?q=[1]|{2}'\"",
    "/a#part",
    "/.well-known",
    "/a@b:c",
    "?x=1",
    "/a?u=/x?y",
    "/a\\b",
    "/A+b",
]
COOKIES = ["s=1; Path=/", "s=2; Path=/", "t=3; Path=/a", "u=4", "s=; Max-Age=0; Path=/", "v=5; Secure; Path=/"]
COOKIES += ['q="a b"; Path=/', "w=6; Domain=other.invalid", "x=7; Path=/; Max-Age=999\ny=8; Path=/; HttpOnly", "bare"]
BODIES = [
    "json={'a': [1, None], 'é': 1.5}",
    "json=[]",
    "json={}",
    "json='text'",
    "data={'a': 'b c', 'n': [1, 2], 'z': None}",
]
BODIES += [
    "data='é=1'",
    "data=b'\\x00\\xff'",
    "data=''",
    "data=[('a', 1), ('a', 2)]",
    "data='x' * 100_000",
    "data={'z': None}",
]
BODIES += [
    "data={'a': 1}, json={'b': 2}",
    "json=float('nan')",
    "json={1, 2}",
    "data=io.BytesIO(b'file')",
    "data=iter([b'a', b'b'])",
]
BODIES += ["files={'f': ('a.txt', b'abc', 'text/plain')}, data={'k': 'v'}", "files={'f': open('rows.txt', 'rb')}"]
HEADERS = [
    "'X-A': 'b'",
    "'accept': 'text/html'",
    "'Accept-Encoding': None",
    "'User-Agent': None",
    "'Host': 'shop.invalid'",
]
HEADERS += [
    "'Cookie': 'own=1'",
    "'content-type': 'text/x'",
    "'X-L': 'é'",
    "'X-E': ''",
    "'X-B': b'b'",
    "'X-N': 1",
    "'X-S': ' a'",
]
HEADERS += ["'X-R': 'a\\r\\nB: c'", "'X-U': '☃'", "'Connection': 'close'", "'Authorization': 'Bearer ' + ROWS[1]"]
OPTIONS = [
    [
        "params={'a': 'b c', 'n': [1, 2], 'z': None}",
        "params={'k': 1}",
        "params='x=%20'",
        "params=[('é', '&')]",
        "params={}",
    ],
    ["name='named'", "name='/a/[id]'", "name='é, \"b\"'", "name=''"],
    [
        "allow_redirects=False",
        "auth=('ann', 'pé')",
        "cookies={'s': 'own'}",
        "stream=True",
        "context={'k': 1}",
        "verify=False",
    ],
]
SESSION = [
    "headers['X-S'] = 'v'",
    "headers.update({'accept': 'a/b'})",
    "headers.pop('User-Agent', 0)",
    "cookies.clear()",
]
SESSION += [
    "cookies.set('m', 'n')",
    "cookies.set('s', 'set', domain='127.0.0.1', path='/')",
    "auth = ('a', 'b')",
    "auth = None",
]
SESSION += [
    "params = {'p': 1}",
    "close()",
    "mount('http://', HTTPAdapter())",
    "mount('http://', HTTPAdapter(max_retries=Retry(2, status_forcelist=[500, 503])))",
    "request_name = 'all'",
    "max_redirects = 1",
]
SESSION += ["hooks['response'] = [lambda r, **_: note('hook', r.status_code)]", "headers = dict(user().own)"]
REACTIONS = [
    "pass",
    "r.success()",
    "r.failure('bad')",
    "r.failure(KeyError('k'))",
    "raise ResponseError('no')",
    "r.json()['id']",
]
REACTIONS += ["r.request_meta['name'] = 'renamed'", "r.request_meta['response_time'] = 5", "raise RescheduleTask()"]
REACTIONS += [
    "r.failure('first'); raise ValueError('then')",
    "r.raise_for_status()",
    "send('GET', '/in', headers=user().own)",
]
FLOW = [
    "raise KeyError('k')",
    "raise RescheduleTask()",
    "raise RescheduleTaskImmediately()",
    "raise StopUser()",
    "self.wait()",
]
FLOW += ["time.sleep(0.002)", "assert ROWS[0] == 'x'"]
INTERRUPTIONS = [
    "with gevent.Timeout(1, False): send('GET', {!r}, headers=dict(user().own))",
    "it = gevent.spawn(send, 'GET', {!r}, headers=dict(user().own)); it.join(1); it.kill()",
]
FAST_PATHS = ["/a", "/status/500", "/gzip", "/redirect/302/%2Fa", "/cookie/" + COOKIES[0].encode().hex()]
FAST_PATHS += ["/text", "/loop", "/drop", "/reset", "/short", "/garbage"]
WAITS = ["constant(0)", "constant(0.002)", "between(0, 0.004)", "constant_pacing(0.004)", "constant_throughput(300)"]


@dataclass
class Case:
    files: dict[str, str]
    arguments: list[str]
    variables: dict[str, str] = field(default_factory=dict)


def indented(lines: list[str]) -> list[str]:
    return ["    " + line for line in lines]


class Generator(Random):
    # Whether the file customizes its connections.
    customizes = False

    def customization(self, kind: str, share: float) -> list[str]:
        return self.maybe(share, *AT_RUN_TIME) if self.customizes and kind == "HttpUser" else []

    def maybe(self, share: float, *among: str) -> list[str]:
        return [self.choice(among)] if self.random() < share else []

    def path(self) -> str:
        kind = self.choices(["plain", "fixed", "last", "status", "cookie", "redirect"], [8, 3, 2, 2, 3, 3])[0]
        if kind == "redirect":
            return f"/redirect/{self.choice([301, 302, 303, 307, 308])}/{quote('/' + self.path().lstrip('/'), safe='')}"
        if kind == "cookie":
            return "/cookie/" + self.choice(COOKIES).encode().hex()
        if kind == "status":
            return f"/status/{self.choice([201, 400, 404, 429, 500, 503, 600])}"
        return (
            self.choice(PATHS)
            if kind == "plain"
            else "/" + self.choice([*FIXED] if kind == "fixed" else [*LAST, "reset"])
        )

    def arguments(self) -> str:
        """Those of a call of `HttpUser`'s client."""
        if self.random() < 0.004:
            return f"'GET', '/{self.choice(['hang', 'stall', 'drip'])}', timeout={self.choice(['1', '(9, 1)'])}"
        if self.random() < 0.12:
            verify = self.choice(["False", "AUTHORITY", "True"])
            elsewhere = [
                f"SECURE + '/gzip', verify={verify}",
                "CLOSED + '/a'",
                "'/redirect/302/' + CLOSED",
                "'http://'",
            ]
            elsewhere += ["'/redirect/307/' + OTHER, auth=('a', 'b')", "'/digest', auth=HTTPDigestAuth('a', 'b')"]
            elsewhere += [
                "OTHER.replace('//', '//a:b@')",
                "OTHER.upper()",
                "'/a', hooks={'response': lambda r, **_: None}",
            ]
            return "'GET', " + self.choice(elsewhere)
        method = self.choice(["GET"] * 6 + ["POST"] * 4 + ["PUT", "PATCH", "DELETE", "HEAD", "OPTIONS", "get", "PURGE"])
        words = [repr(method), repr(self.path()), *self.maybe(0.8 if method[0] == "P" else 0.05, *BODIES)]
        words += self.maybe(0.3, "headers={" + ", ".join(self.sample(HEADERS, self.randint(1, 2))) + "}")
        words += [word for among in OPTIONS for word in self.maybe(0.2, *among)]
        return ", ".join(words + self.maybe(0.1, "timeout=60", "timeout=(60, None)"))

    def statement(self, kind: str) -> list[str]:
        roll = self.random()
        if roll < 0.06:
            return [self.choice(FLOW)]
        if kind == "User" or roll < 0.1:
            time, error = self.choice(["3", "0.5", "None"]), self.choice(["None", "None", "OSError('down')", "'text'"])
            fire = f"fire(request_type='db', name='query', response_time={time}, response_length=2, exception={error})"
            measure = f"with events.request.measure('rpc', 'call'): 1 / {self.randint(0, 1)}"
            return [self.choice(["events.request." + fire, measure]), "note('sent')"]
        if self.random() < 0.005:
            return [self.choice(INTERRUPTIONS).format(self.choice(["/hang", "/stall"]))]
        if kind == "FastHttpUser":
            call = f"send({self.choice(['GET', 'POST'])!r}, {self.choice(FAST_PATHS)!r}, headers=dict(user().own)"
            handled = f"with {call}, catch_response=True) as r: {self.choice(REACTIONS)}"
            return [self.choice([f"note({call}).text)", handled])]
        if roll < 0.18:
            return ["self.client." + self.choice(SESSION)]
        if roll < 0.21:
            return ["gevent.joinall([gevent.spawn(send, 'GET', '/both') for _ in range(3)])"]
        if roll < 0.23:
            return [f"look(send({self.arguments()}, catch_response=True))"]
        if roll < 0.45:
            return [
                f"with send({self.arguments()}, catch_response=True) as r:",
                *indented(["look(r)", self.choice(REACTIONS)]),
            ]
        return [f"look(send({self.arguments()}))"]

    def block(self, kind: str, least: int, most: int) -> list[str]:
        return [line for _ in range(self.randint(least, most)) for line in self.statement(kind)]

    def tasks(self, kind: str, depth: int) -> list[str]:
        lines = self.maybe(0.5, *(f"wait_time = {wait}" for wait in WAITS))
        for number in range(self.randint(1, 4)):
            # Tags leave each class its first task.
            lines += self.maybe(0.6, "@tag('a')", "@tag('b')", "@tag('a', 'b')") if number else ["@tag('a')"]
            body = [f"step('{depth}.{number}')", *self.block(kind, 1, 4), *self.customization(kind, 0.25)]
            body += self.maybe(0.4 if depth else 0, "self.interrupt()", "self.interrupt(reschedule=False)")
            lines += [f"@task({self.randint(1, 3)})", f"def task_{number}(self):", *indented(body)]
        if depth < 2 and self.random() < 0.4:
            body = self.tasks(kind, depth + 1)
            for hook in ("on_start", "on_stop"):
                body += [f"def {hook}(self):", *indented([f"note('{hook} {depth}')", *self.block(kind, 0, 1)])]
            lines += ["@task(2)", f"class Nested({self.choice(['TaskSet', 'SequentialTaskSet'])}):", *indented(body)]
        return lines

    def user_class(self, number: int) -> list[str]:
        kind = self.choice(["HttpUser"] * 8 + ["FastHttpUser", "User"])
        start = [f"begin(self, {self.randrange(99)}, {self.randint(3, 10)})"]
        start += ["self.client.headers.update(self.own)"] if kind == "HttpUser" else []
        start += self.customization(kind, 0.4)
        body = [f"weight = {self.randint(1, 3)}", *self.maybe(0.2 if number else 0, "fixed_count = 1", "weight = 0")]
        body += self.maybe(0.2, "def context(self): return {'class': type(self).__name__}")
        body += ["def on_start(self):", *indented(start + self.block(kind, 0, 1))]
        body += ["def on_stop(self):", *indented(["note('on_stop')", *self.block(kind, 0, 1)])]
        return [f"class User{number}({kind}):", *indented(body + self.tasks(kind, 0))]

    def case(self, customizes: bool) -> Case:
        self.customizes = customizes
        users = self.randint(1, 5)
        lines = [line for number in range(self.randint(1, 3)) for line in self.user_class(number)]
        lines += self.maybe(
            0.1,
            f"class Shape(LoadTestShape):\n"
            f"    def tick(self): return ({users}, 9) if self.get_run_time() < 99 else None",
        )
        lines += self.maybe(
            0.2,
            "@events.quitting.add_listener\ndef _(environment, **_): "
            "environment.process_exit_code = environment.stats.num_failures % 5",
            "@events.test_start.add_listener\ndef _(environment, **_): requests.post(environment.host + '/seed')",
            "@events.test_stop.add_listener\ndef _(**_): 1 / 0",
            "real = requests.Session.send\nrequests.Session.send = lambda *a, **k: (note('traced'), real(*a, **k))[1]",
        )
        if customizes:
            lines = ["from customize import *", *self.maybe(0.4, *AT_IMPORT), *lines]
        case = Case(
            {"locustfile.py": HEAD + "\n".join(lines) + "\n", "rows.txt": "ann\nbob\n"},
            ["--headless", f"--expected={users}"],
        )
        case.arguments += self.maybe(0.2, "--rate=5") + self.maybe(
            0.1, "--equal-weights" if "Nested" not in str(lines) else "-s1"
        )
        case.arguments += self.maybe(0.05, "--processes=2")
        settings = [f"users={users}", "spawn-rate=9", "run-time=99s", *self.maybe(0.3, "color=red")]
        settings += self.maybe(0.2, "tags=a", "exclude-tags=b") + self.maybe(
            0.2, "exit-code-on-error=7", "stop-timeout=2"
        )
        for setting in settings:
            name, _, value = setting.partition("=")
            way = self.choice(["flag", "flag", "variable", "locust.conf", "pyproject.toml"])
            if way == "flag":
                case.arguments.append("--" + setting)
            elif way == "variable":
                case.variables["LOCUST_" + name.upper().replace("-", "_")] = value
            else:
                start, line = (
                    ("; An old Locust ignores this file if it is also valid TOML.\n", f"{name} = {value}\n")
                    if way == "locust.conf"
                    else ("[tool.locust]\n", f'{name} = "{value}"\n')
                )
                case.files[way] = case.files.get(way, start) + line
        return case
