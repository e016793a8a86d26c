"""Generates Postman collections."""

import json
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from random import Random
from typing import Any

from .dice import Dice

Json = dict[str, Any]

PATHS = [
    "/json",
    "/json",
    "/json",
    "/json/a",
    "/html",
    "/login",
    "/flaky",
    "/s404",
    "/s204",
    "/r302/json",
    "/r307/login",
]
WORDS = ["a", "x1", "42", "two words", "a&b=c", "Köln", "a+b", "a%40b", "", "q/r?s", "a#b"]
MEMBERS = [
    "id",
    "token",
    "name",
    "none",
    "gone",
    "zero",
    "empty",
    "ok",
    "price",
    "user.mail",
    "user.id",
    "items[0].sku",
    "items[2].id",
    "gone.deep",
    "tags",
    "user",
    "link",
]


def pairs(entries: Iterable[tuple[str, object]]) -> list[Json]:
    return [{"key": key, "value": value} for key, value in entries]


class Collection(Dice):
    def __init__(self, random: Random, port: int) -> None:
        super().__init__(random)
        self.port = port
        self.count = 0
        self.variables = ["n", "word", "pick2"]

    def name(self, start: str) -> str:
        self.count += 1
        return f"{start}{self.count}"

    def test_name(self) -> str:
        """In capitals: a secret such as `2` would be masked in it."""
        return "T" + "".join("QRSUVWXYZK"[int(it)] for it in self.name(""))

    def value(self, words: Sequence[str] = WORDS) -> str:
        kind = self.random.random()
        if kind < 0.55:
            return self.pick("", "", "v") + "{{" + self.random.choice(self.variables[-5:]) + "}}"
        if kind < 0.65:
            return self.pick("{{$guid}}", "sec{{$timestamp}}", "rnd{{$randomInt}}", "{{pick{{n}}}}", "{{nested}}")
        return self.random.choice(words)

    def get(self) -> str:
        steady = [it for it in self.variables if not it.startswith("drawn")]
        return f"pm.variables.get('{self.random.choice(steady[-5:])}')"

    def set(self, value: str) -> str:
        start = "drawn" if "guid" in value or "now" in value else "v"
        known = [it for it in self.variables if it.startswith(start)]
        name = self.random.choice(known) if known and self.chance(0.3) else self.name(start)
        self.variables.append(name)
        return self.pick(
            *[f"pm.environment.set('{name}', {value});"] * 4, f"postman.setEnvironmentVariable('{name}', {value});"
        )

    def computed(self) -> str:
        return self.pick(
            "'fixed'",
            "5",
            self.get(),
            f"{self.get()} + '-x'",
            f"`t-${{{self.get()}}}`",
            f"Number({self.get()} || 0) + 1",
            f"String({self.get()}).toUpperCase()",
            "'ms' + Date.now()",
            "pm.variables.replaceIn('{{$guid}}')",
            "btoa('a:b')",
            f"CryptoJS.HmacSHA256(String({self.get()}), 'key').toString(CryptoJS.enc.Base64)",
            "CryptoJS.MD5('a').toString()",
            "[1, 2, 3].map((it) => it * 2).join('-')",
            "JSON.stringify({ a: 1 })",
            "pm.info.iteration",
            "pm.request.url.getPath()",
        )

    def before(self) -> str:
        kind = self.random.random()
        if kind < 0.12:
            return f"pm.request.headers.upsert({{ key: 'X-S{self.name('')}', value: 's' + pm.variables.get('n') }});"
        if kind < 0.22:
            return f"if (!{self.get()}) {{ {self.set(self.computed())} }}"
        if kind < 0.27:
            url = "pm.variables.get('base') + '/json/side'"
            return f"pm.sendRequest({url}, (error, response) => {{ {self.set('response.json().token')} }});"
        if kind < 0.275:
            return self.set("require('moment')(0).year()")
        return self.set(self.computed())

    def expectation(self) -> str:
        of = f"j.{self.pick(*MEMBERS)}"
        return self.pick(
            f"pm.response.to.have.status({self.pick(200, 200, 404)})",
            "pm.response.to.be.ok",
            "pm.response.to.be.success",
            "pm.response.to.have.header('X-Id')",
            "pm.expect(pm.response.text()).to.include('Ann')",
            "pm.expect(pm.response.code).to.be.oneOf([200, 204])",
            "pm.expect(pm.response.responseTime).to.be.below(60000)",
            f"pm.expect({of}).to.eql({self.pick('7', repr('tok1'), 'null', self.get())})",
            f"pm.expect({of}).to.exist",
            f"pm.expect({of}).to.be.a('{self.pick('string', 'number', 'array')}')",
            f"pm.expect({of}).to.not.be.empty",
            "pm.expect(j.items.length).to.be.above(1)",
            "pm.expect(j).to.have.property('id')",
            f"pm.expect({self.get()}).to.be.ok",
            "j.items.forEach((it) => pm.expect(it.id).to.be.below(3))",
            "pm.expect(j.user).to.have.keys('id', 'mail')",
        )

    def after(self) -> str:
        kind, member = self.random.random(), f"j.{self.pick(*MEMBERS)}"
        if kind < 0.4:
            inner = [self.expectation() + ";" for _ in range(self.pick(1, 1, 2))] + [
                self.set(member) for _ in range(self.chance(0.25))
            ]
            return f"pm.test('{self.test_name()}', function () {{ {' '.join(inner)} }});"
        if kind < 0.47:
            name = self.test_name()
            condition = self.pick("responseCode.code === 200", member + " === 7", member + " !== undefined")
            return f"tests['{name}'] = {condition};"
        if kind < 0.57:
            return f"if ({self.pick('pm.response.code === 200', member, member + ' === 8')}) {{ {self.set(member)} }}"
        if kind < 0.61 and self.variables[3:]:
            return f"pm.environment.unset('{self.variables[-1]}');"
        return self.set(
            self.pick(
                member,
                member,
                member,
                "pm.response.headers.get('X-Id')",
                "j.items.find((it) => it.id > 1).sku",
                f"'id-' + {member}",
                "j.items.length",
                "pm.cookies.get('sid')",
                "j.id + 1",
                self.computed(),
            )
        )

    def script(self, listen: str, share: float) -> list[Json]:
        if not self.chance(share):
            return []
        lines = [(self.before if listen == "prerequest" else self.after)() for _ in range(self.pick(1, 2, 3))]
        if any(re.search(r"\bj\b", it) for it in lines):
            first = next(at for at, it in enumerate(lines) if re.search(r"\bj\b", it))
            lines.insert(first, self.pick("const j = pm.response.json();", "var j = JSON.parse(responseBody);"))
        return [{"listen": listen, "script": {"exec": lines}}]

    def auth(self) -> Json:
        kind, keys = self.pick(
            ("bearer", [("token", self.pick("t0k", "", "{{" + self.variables[-1] + "}}"))]),
            ("noauth", []),
            ("basic", [("username", "ann"), ("password", self.value())]),
            (
                "apikey",
                [("key", self.pick("X-Key", "{{header}}")), ("value", "k3y"), ("in", self.pick("header", "query"))],
            ),
        )
        return {"auth": {"type": kind, kind: pairs(keys)}} if self.chance(0.25) else {}

    def body(self) -> Json:
        fields = [(self.pick("a", "b", "c d"), self.value()) for _ in range(self.pick(1, 2, 3))]
        text = f'{{\n  "a": "{self.value()}", // why\n  "n": {{{{n}}}}\n}}'
        return self.pick(
            {"mode": "raw", "raw": text, "options": {"raw": {"language": "json"}}},
            {"mode": "raw", "raw": f"a {self.value()}"},
            {"mode": "raw", "raw": '{"a":[1.50]}', "options": {"raw": {"language": "json"}}},
            {"mode": "urlencoded", "urlencoded": pairs(fields)},
            {"mode": "file", "file": {"src": "a.txt"}},
            {
                "mode": "formdata",
                "formdata": pairs(dict(fields).items()) + [{"key": "f", "type": "file", "src": "a.txt"}],
            },
            {"mode": "graphql", "graphql": {"query": "{ a }", "variables": self.pick("", '{"id": "{{word}}"}')}},
        )

    def request(self) -> Json:
        events = self.script("prerequest", 0.3)
        method, path = self.pick("GET", "GET", "GET", "POST", "POST", "PUT", "DELETE", "PATCH"), self.pick(*PATHS)
        query = [
            {"key": self.pick("a", "b"), "value": self.value(), "disabled": self.chance(0.1)}
            for _ in range(self.random.randrange(4))
        ]
        url: Json | str = {
            "host": ["{{base}}"],
            "path": path.split("/")[1:] + [":id"] * self.chance(0.2),
            "query": query,
            "variable": pairs([("id", self.pick("5", "{{n}}"))]),
        }
        if self.chance(0.3):
            url = "{{base}}" + path + self.pick("", "?z=1", f"?v={self.value(['a', 'b'])}")
        headers = [
            (self.pick("X-A", "X-B", "{{header}}", "Authorization"), self.value(["a", "b c"]))
            for _ in range(self.random.randrange(3))
        ]
        request: Json = {"method": method, "url": url, "header": pairs(dict(headers).items()), **self.auth()}
        if self.chance(0.1 if method == "GET" else 0.85):
            request["body"] = self.body()
            # After a 307, Newman announces a file again, never sends it, and hangs.
            while "r307" in path and request["body"]["mode"] in ("file", "formdata"):
                request["body"] = self.body()
        settings = self.pick(
            *[{}] * 9, {"followRedirects": False}, {"disableBodyPruning": True}, {"disableCookies": True}
        )
        return {
            "name": self.name("r"),
            "request": request,
            "protocolProfileBehavior": settings,
            "event": events + self.script("test", 0.7),
        }

    def folder(self, depth: int) -> Json:
        events = self.script("prerequest", 0.1) + self.script("test", 0.1)
        auth = self.auth()
        items = [
            self.folder(depth + 1) if self.chance(0.2 / (depth + 1)) else self.request()
            for _ in range(self.random.randint(1, 4))
        ]
        return {"name": self.name("f"), "item": items, "event": events, **auth}

    def write(self, directory: Path) -> Path:
        variables = [
            ("base", f"http://127.0.0.1:{self.port}"),
            ("n", self.pick("2", 2)),
            ("word", self.pick("hi", "a b", "a&b")),
            ("pick2", "second"),
            ("header", "X-Named"),
            ("nested", "{{word}}-{{n}}"),
        ]
        root = self.folder(0)
        (directory / "a.txt").write_text("a\n")
        (directory / "c.json").write_text(
            json.dumps({"info": {"name": root.pop("name")}, "variable": pairs(variables), **root}, indent=1)
        )
        known = [(it, "old") for it in dict.fromkeys(self.variables[3:]) if self.chance(0.4)] + [
            ("word", "env")
        ] * self.chance(0.3)
        (directory / "e.json").write_text(json.dumps({"values": pairs(known)}))
        return directory / "c.json"
