"""Generates JMeter plans."""

from collections.abc import Iterable
from pathlib import Path
from random import Random

from .dice import Dice
from .jmx import arguments, collection, element, holder, http, item, plain, plan, properties, texts

PATHS = [
    "/json",
    "/json",
    "/json/a",
    "/html",
    "/html",
    "/text",
    "/login",
    "/cached",
    "/flaky",
    "/s404",
    "/s500",
    "/s204",
    "/r302/json",
    "/r301/r302/html",
    "/r307/login",
    "/r303/s404",
    "/cut",
]
WORDS = ["a", "x1", "42", "two words", "a&b=c", "Köln", "50%", "a+b", "q/r?s", "", 'say "hi"', "$5", "c:\\dir"]
SAFE = ["a", "x1", "42", "a.b", "A-b_c"]


class Plan(Dice):
    def __init__(self, random: Random, port: int, directory: Path) -> None:
        super().__init__(random)
        self.port = port
        self.directory = directory
        self.count = 0
        self.is_parallel = self.chance(0.12)
        self.has_cookies = False
        self.has_module = False

        # The variables of the test plan, with their initial values.
        self.start: list[tuple[str, str]] = []
        # The names of the variables that the current thread group can read, by their content.
        self.variables = ["word", "n"]
        self.numbers = ["n"]
        self.links: list[str] = []
        self.lists: list[str] = []

    def name(self, start: str) -> str:
        self.count += 1
        return f"{start}{self.count}"

    def variable(self, start: str, is_number: bool = False) -> str:
        """A new variable, or at times one that something else sets too."""
        known = [it for it in self.variables if it.startswith(start)]
        name = self.random.choice(known) if known and self.chance(0.2) else self.name(start)
        self.variables.append(name)
        self.numbers += [name] * is_number
        return name

    def function(self) -> str:
        # User Parameters can be random, and a hash would hide that.
        steady = [it for it in self.variables if not it.startswith("p")]
        some, number = (f"${{{self.random.choice(it)}}}" for it in (steady, self.numbers))
        return self.pick(
            "${__threadNum}",
            "${__counter(TRUE,)}",
            "${__intSum(${n},5)}",
            f"${{__urlencode({some})}}",
            "${__P(size,7)}",
            "rnd${__Random(1,999)}",
            "ms${__time()}",
            "${__time(yyyy MMMM,)}",
            f"${{__changeCase({some},UPPER)}}",
            f"${{__digest(MD5,{some},,,)}}",
            "${__V(word)}",
            f"${{__jexl3({number} * 2)}}",
            "${__RandomString(3,z)}",
            "${__threadGroupName}",
            "${once}",
            "${__groovy(vars.get('word').length())}",
            *[] if self.is_parallel else ["${__UUID()}", "${__counter(FALSE,)}"],
        )

    def value(self) -> str:
        kind = self.random.random()
        if kind < 0.5:
            return self.pick("", "", "v") + f"${{{self.random.choice(self.variables[-6:])}}}"
        return self.function() if kind < 0.65 else self.random.choice(WORDS)

    def extractor(self) -> str:
        kind, number = self.random.randrange(6), self.pick(1, 1, 1, 2, -1)
        name = self.name("all") if number < 0 else self.variable("x")
        default = self.pick("", "none", "none")
        if number < 0:
            self.lists.append(name)
            self.variables += [f"{name}_matchNr", f"{name}_1"]
        if kind == 0:
            pattern, template = self.pick(
                (r'"id": (\d+)', "$1$"), (r"id=(\d)(\d+);", "$2$-$1$"), ('value="(.+?)"', "$1$")
            )
            return plain(
                "RegexExtractor",
                "RegexExtractor",
                refname=name,
                regex=pattern,
                template=template,
                default=default,
                match_number=number,
                useHeaders="false",
            )
        if kind == 1:
            part, pattern = self.pick(("true", r"X-Id: (\w+)"), ("code", r"(\d+)"), ("URL", r"\d/(\w+)"))
            return plain(
                "RegexExtractor",
                "RegexExtractor",
                refname=name,
                regex=pattern,
                template="$1$",
                default=default,
                match_number=number,
                useHeaders=part,
            )
        if kind == 2:
            left, right = self.pick(('"token": "', '"'), ("id=", ";"), ("<title>", "</title>"))
            return plain(
                "BoundaryExtractor",
                "BoundaryExtractor",
                refname=name,
                lboundary=left,
                rboundary=right,
                default=default,
                match_number=number,
                useHeaders="false",
            )
        if kind == 3:
            selector, attribute = self.pick(("input[name=csrf]", "value"), ("h1", ""), ("li a", "href"), ("li", ""))
            return plain(
                "HtmlExtractor",
                "HtmlExtractor",
                refname=name,
                expr=selector,
                attribute=attribute,
                default=default,
                match_number=number,
            )
        path = self.pick(
            "$.id",
            "$.token",
            "$.items[*].id",
            "$..sku",
            "$.price",
            "$.none",
            "$.gone",
            "$.user.mail",
            "$.ok",
            "$.name",
            "$.link",
            "$.url",
            "$.items[?(@.id > 2)].sku",
            "$.tags[1]",
        )
        if path in ("$.link", "$.url") and number == 1:
            name, default = self.name("link"), "/next/none"
            self.links.append(name)
        return plain(
            "JSONPostProcessor",
            "JSONPostProcessor",
            referenceNames=name,
            jsonPathExprs=path,
            match_numbers=number,
            defaultValues=default,
        )

    def assertion(self) -> str:
        kind = self.random.random()
        if kind < 0.3:
            path, value = self.pick(
                ("$.id", "7"),
                ("$.price", "1.5"),
                ("$.tags", "a"),
                ("$.none", ""),
                ("$.gone", ""),
                ("$.items[*].sku", "s1"),
                ("$.name", "Ann.*"),
                ("$.ok", "true"),
            )
            return plain(
                "JSONPathAssertion",
                JSON_PATH=path,
                EXPECTED_VALUE=value,
                JSONVALIDATION=self.chance(0.7),
                EXPECT_NULL=value == "" and self.chance(0.6),
                INVERT=self.chance(0.2),
                ISREGEX=self.chance(0.5),
            )
        if kind < 0.36:
            return plain(
                "SizeAssertion",
                "SizeAssertion",
                size=100,
                operator=self.random.randint(1, 6),
                Assertion__test_field="SizeAssertion.response_data",
            )
        if kind < 0.4:
            return plain("DurationAssertion", "DurationAssertion", duration=60000)
        field, patterns = self.pick(
            ("response_data", ["Ann", "Hello", r"tok\d", "busy", "plain text 1", "${word}"]),
            ("response_code", ["200", "404", "2..", "302", "50"]),
            ("response_headers", ["X-Id: h1", "json"]),
        )
        values = {
            "test_field": f"Assertion.{field}",
            "assume_success": self.chance(0.2),
            "test_type": self.pick(1, 2, 2, 8, 16, 16) | self.pick(0, 0, 4) | self.pick(0, 0, 32),
            **({"scope": "all"} if self.chance(0.006) else {}),
        }
        strings = texts("Asserion.test_strings", self.random.sample(patterns, self.pick(1, 1, 2)))
        return element("ResponseAssertion", "check", strings + properties(values, "Assertion"))

    def data_set(self) -> str:
        file, names = self.pick("a.csv", "b.csv"), [self.variable("c") for _ in range(2)]
        delimiter, is_quoted = ("||", False) if file == "b.csv" else (",", True)
        rows = [["r1", "Köln", "z"], ["r2", '"a,b"' if is_quoted else "a,b", "z"], ["r3", "c d", "z"], ["r4", "4", "z"]]
        (self.directory / file).write_text("".join(delimiter.join(it) + "\n" for it in rows), encoding="utf-8")
        modes = ["thread"] if self.is_parallel else ["all", "all", "group", "thread"]
        return plain(
            "CSVDataSet",
            filename=file,
            fileEncoding="UTF-8",
            variableNames=",".join(names),
            delimiter=delimiter,
            quotedData=is_quoted,
            ignoreFirstLine=file == "b.csv",
            recycle=self.chance(0.8),
            stopThread=self.chance(0.3),
            shareMode=f"shareMode.{self.pick(*modes)}",
        )

    def configuration(self) -> str:
        kind = self.random.random()
        if kind < 0.25:
            pairs = [
                (self.pick("X-A", "X-B", "x-a", "Accept"), self.pick(*SAFE, "${n}", "${__threadNum}")) for _ in range(2)
            ]
            headers = (item("Header", {"name": name, "value": value}, "Header") for name, value in pairs)
            return element("HeaderManager", "headers", collection("HeaderManager.headers", headers))
        if kind < 0.35:
            defaults = [("lang", self.pick("en", "de"), True)] * self.pick(0, 1)
            return element(
                "ConfigTestElement", "defaults", http(defaults, path=self.pick("", "/text")), gui="HttpDefaultsGui"
            )
        if kind < 0.5:
            return self.data_set()
        if kind < 0.65:
            start, step, end, pattern = self.pick(
                (1, 1, "", ""), (1, 2, 4, "u000"), (5550000000, 1, "", ""), (10, -1, "", "")
            )
            return plain(
                "CounterConfig",
                "CounterConfig",
                CounterConfig__name=self.variable("k", not pattern),
                start=start,
                incr=step,
                end=end,
                format=pattern,
                per_user=self.is_parallel or self.chance(0.5),
                reset_on_tg_iteration=self.chance(0.3),
            )
        if kind < 0.7:
            columns = collection("UserParameters.thread_values", [texts("1", [self.value()]), texts("2", ["second"])])
            content = texts("UserParameters.names", [self.variable("p")]) + columns
            return element(
                "UserParameters", "users", content + properties({"UserParameters.per_iteration": self.chance(0.5)})
            )
        if kind < 0.78:
            return plain("ConstantTimer", "ConstantTimer", delay=self.pick(3, 5, "${n}"))
        if kind < 0.8:
            return plain("UniformRandomTimer", ConstantTimer__delay=1, RandomTimer__range=2)
        if kind < 0.803:
            script = self.pick("vars.put('word', 'set')", "vars.put('word', 'a' * 2)")
            return plain("JSR223PreProcessor", scriptLanguage="groovy", script=script)
        return self.extractor() if kind < 0.92 else self.assertion()

    def sampler(self) -> str:
        method, path = (
            self.pick(*["GET"] * 6, "POST", "POST", "POST", "PUT", "DELETE", "PATCH", "HEAD"),
            self.pick(*PATHS),
        )
        if self.links and self.chance(0.3):
            path = f"${{{self.random.choice(self.links)}}}"
        elif self.chance(0.15):
            path = self.pick("${base}", "", "") + path + self.pick("?z=1", "/${n}", f"?v=${{{self.variables[-1]}}}")
        pairs = [(self.pick("a", "b", "a b"), self.value(), True) for _ in range(self.random.randrange(4))]
        pairs += [("raw", self.pick("a%20b", "1", "${n}"), False)] * self.chance(0.15)
        values = {
            "path": path,
            "method": method,
            "follow_redirects": self.chance(0.8),
            "use_keepalive": self.chance(0.9),
        }
        if method in ("POST", "PUT", "PATCH"):
            kind = self.random.random()
            values["contentEncoding"] = self.pick("", "UTF-8", "UTF-8", "ISO-8859-1")
            if kind < 0.4:
                pairs, values["postBodyRaw"] = [("", f'{{"a": "{self.value()}",\n "n": ${{n}}}}', False)], True
            elif kind < 0.5:
                values.update(DO_MULTIPART_POST=True, contentEncoding="UTF-8")
                pairs = [(f"f{at}", value, False) for at, (_, value, _) in enumerate(pairs)] or [("f", "1", False)]
        children = [
            self.pick(self.extractor, self.extractor, self.assertion, self.assertion, self.configuration)()
            for _ in range(self.pick(0, 1, 1, 2))
        ]
        return element("HTTPSamplerProxy", self.name("s"), http(pairs, **values), children, is_on=not self.chance(0.03))

    def condition(self) -> str:
        some, number = (self.random.choice(it[-4:]) for it in (self.variables, self.numbers))
        return self.pick(
            f'${{__jexl3("${{{some}}}" == "none")}}',
            f'${{__jexl3("${{{some}}}" != "7",)}}',
            "true",
            "false",
            "${flag}",
            f"${{__jexl3(${{{number}}} % 2 == 1)}}",
            f"${{__groovy(vars.get('{some}') != null)}}",
            f"${{{some}}}",
            f"${{__jexl3(${{{number}}} > 1 && ${{n}} < 9)}}",
            "${JMeterThread.last_sample_ok}",
            "${n} == 2",
        )

    def controller(self, depth: int) -> str:
        kind, name = self.random.random(), self.name("c")

        def make(of: str, prefix: str = "", first: Iterable[str] = (), **values: object) -> str:
            return plain(of, prefix, [*first, *self.body(depth + 1)], name, **values)

        if kind < 0.2:
            self.variables += [f"__jm__{name}__idx"] * self.chance(0.3)
            return make("LoopController", "LoopController", continue_forever=True, loops=self.pick(2, 2, 3, 0, "${n}"))
        if kind < 0.42:
            return make(
                "IfController",
                "IfController",
                condition=self.condition(),
                useExpression=True,
                evaluateAll=self.chance(0.1),
            )
        if kind < 0.5:
            return make("OnceOnlyController")
        if kind < 0.58 and self.lists:
            source = self.random.choice(self.lists)
            return make(
                "ForeachController",
                "ForeachController",
                inputVal=source,
                returnVal=self.variable("e"),
                useSeparator=True,
            )
        if kind < 0.63:
            return plain("InterleaveControl", "InterleaveControl", [self.sampler(), self.sampler()], name, style=1)
        if kind < 0.69:
            return make(
                "SwitchController", "SwitchController", value=self.pick(0, 1, f"${{{self.numbers[-1]}}}", "other")
            )
        if kind < 0.75:
            style = self.pick(0, 1)
            content = f'<intProp name="ThroughputController.style">{style}</intProp>' + properties(
                {
                    "perThread": self.is_parallel or self.chance(0.5),
                    "maxThroughput": 2,
                    "percentThroughput": self.pick(50, 34),
                },
                "ThroughputController",
            )
            return element("ThroughputController", name, content, self.body(depth + 1))
        if kind < 0.79:
            turn = self.name("w")
            first = element(
                "HTTPSamplerProxy",
                self.name("s"),
                http(path=f"/text?w=${{__intSum(${{{turn}}},1,{turn})}}", method="GET", use_keepalive=True),
            )
            self.start.append((turn, "0"))
            return make("WhileController", "WhileController", [first], condition=f"${{__jexl3(${{{turn}}} < 2)}}")
        if kind < 0.82 and not self.has_module:
            self.has_module = True
            return element("ModuleController", name, texts("ModuleController.node_path", ["plan", "plan", "fragment"]))
        if kind < 0.92:
            return make("TransactionController", "TransactionController", parent=False, includeTimers=False)
        return make("GenericController")

    def body(self, depth: int) -> list[str]:
        children = [self.configuration() for _ in range(self.pick(0, 0, 0, 1, 1, 2))]
        for _ in range(self.random.randint(1, 3 + (depth == 0))):
            children.append(self.controller(depth) if self.chance(0.45 / (depth + 1)) else self.sampler())
        if self.chance(0.04):
            action = f'<intProp name="ActionProcessor.action">{self.pick(0, 1, 3)}</intProp>'
            action += '<intProp name="ActionProcessor.target">0</intProp>'
            children.append(element("TestAction", "action", action + properties({"ActionProcessor.duration": 1})))
        return children

    def group(self, kind: str) -> str:
        self.variables, self.numbers, self.links, self.lists = self.variables[:2], ["n"], [], []
        loops = holder(
            "ThreadGroup.main_controller",
            properties({"continue_forever": False, "loops": self.pick(1, 2, 3)}, "LoopController"),
            "LoopController",
        )
        values = {
            "num_threads": self.pick(2, 3) if self.is_parallel else self.pick(*[1] * 30, 0 if self.count else 1),
            "ramp_time": 0,
            "on_sample_error": self.pick(*["continue"] * 6, "startnextloop", "stopthread"),
            "same_user_on_next_iteration": self.chance(0.7),
        }
        children = []
        if self.chance(0.4) and not self.has_cookies:
            children.append(self.cookies())
        if self.chance(0.15):
            children.append(
                plain(
                    "CacheManager",
                    clearEachIteration=self.chance(0.3),
                    useExpires=self.chance(0.7),
                    CacheManager__controlledByThread=self.chance(0.3),
                )
            )
        if self.is_parallel and kind == "ThreadGroup":
            name = self.name("shared")
            children += [
                plain("CounterConfig", "CounterConfig", CounterConfig__name=name, start=1, incr=1, per_user=False),
                element("HTTPSamplerProxy", self.name("s"), http(path=f"/text?shared${{{name}}}", method="GET")),
            ]
        return element(kind, self.name("g"), loops + properties(values, "ThreadGroup"), children + self.body(0))

    def cookies(self) -> str:
        values = {"clearEachIteration": self.chance(0.3), "controlledByThreadGroup": self.chance(0.4)}
        return element(
            "CookieManager", "cookies", collection("CookieManager.cookies", []) + properties(values, "CookieManager")
        )

    def text(self) -> str:
        is_mapped = self.chance(0.08)
        host = "shop.invalid" if is_mapped else "127.0.0.1"
        self.start = [
            ("word", self.pick("hello", "a b", "Köln")),
            ("n", "2"),
            ("flag", self.pick("true", "false")),
            ("once", "1"),
            ("host", host),
            ("base", f"http://{host}:{self.port}"),
        ]
        children = [
            element(
                "ConfigTestElement",
                "defaults",
                http(domain=self.pick(host, "${host}"), port=self.port),
                gui="HttpDefaultsGui",
            )
        ]
        if is_mapped:
            hosts = collection(
                "DNSCacheManager.hosts", [item("StaticHost", {"Name": host, "Address": "127.0.0.2"}, "StaticHost")]
            )
            children.append(element("DNSCacheManager", "hosts", collection("DNSCacheManager.servers", []) + hosts))
        if self.chance(0.3):
            self.has_cookies = True
            children.append(self.cookies())
        if self.chance(0.1):
            entry = item("Authorization", {"url": "${base}", "username": "ann", "password": "p w"}, "Authorization")
            children.append(element("AuthManager", "logins", collection("AuthManager.auth_list", [entry])))
        if self.chance(0.15):
            children.append(
                element(
                    "Arguments",
                    "variables",
                    arguments([("word", self.pick("${n}x", "${__P(w,late)}")), ("once", "${__UUID()}")]),
                )
            )
        kinds = (
            ["ThreadGroup"] * self.pick(1, 1, 1, 2)
            + ["SetupThreadGroup"] * self.chance(0.1)
            + ["PostThreadGroup"] * self.chance(0.1)
        )
        self.random.shuffle(kinds)
        children += [self.group(it) for it in kinds]
        if self.has_module:
            self.variables, self.numbers, self.links, self.lists = self.variables[:2], ["n"], [], []
            children.append(element("TestFragmentController", "fragment", "", [self.sampler()], is_on=False))
        return plan(self.start, children)
