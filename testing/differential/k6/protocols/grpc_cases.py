"""Generates the scripts of the command `grpc`."""

import json
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from random import Random
from typing import Any

from ...recording import closed_port
from .broken_http2 import FAULTS, BrokenServer, count_messages
from .comparison import Case, Servers
from .grpc_schemas import FIRST_LINES, schema_in
from .grpc_server import GrpcServer

STEPS = 5
TYPE = "'@type': 'type.googleapis.com/"
PARTS = ["{}", "{ label: 'lid', share: 0.3 }", "{ inner: { share: 1e-7 } }"]
ANYS = [
    f"{{ {TYPE}gifts.Gift', note: 'hi', value: 2.2 }}",
    f"{{ {TYPE}types.Part', share: 0.7 }}",
    f"{{ {TYPE}google.protobuf.FloatValue', value: 1.1 }}",
    f"{{ {TYPE}google.protobuf.Duration', value: '2s' }}",
    f"{{ {TYPE}google.protobuf.Any', value: {{ {TYPE}gifts.Gift', value: 3.3 }} }}",
]
FIELDS = {
    "name": ["'kettle'", "''", "'zoë 😀'", "null", "undefined"],
    "price": ["19.99", "0", "-0.1", "3.4e38", "1e-40", "16777217", "'2.5'", "'NaN'"],
    "weight": ["0.1", "1e21", "5", "NaN", "-Infinity"],
    "id": ["7", "'9007199254740993'", "-1", "0"],
    "count": ["4294967295", "'12'", "0"],
    "sold_out": ["true", "false"],
    "data": ["'AAEC/w=='", "'AAEC_w'", "''"],
    "color": ["'RED'", "2", "0"],
    "colors": ["['RED', 2, 0]", "[]"],
    "part": [*PARTS, "null"],
    "parts": [f"[{', '.join(PARTS)}]"],
    "sizes": ["[0.1, 0.2, 1e10]", "[]"],
    "rates": ["{ eur: 1.1, '': 0 }"],
    "slots": [f"{{ 3: {PARTS[1]}, '-1': {{}} }}"],
    "text": ["'one'", "''"],
    "extra": ANYS,
    "extras": [f"[{ANYS[0]}, {ANYS[2]}]"],
    "at": ["'2024-02-29T12:00:00.120Z'", "'2024-01-01T01:00:00+01:00'", "new Date(86400000)"],
    "age": ["'1.5s'", "'-0.000000001s'"],
    "tax": ["0.19", "0"],
    "loose": ["{ a: [1.1, null, { b: 19.989999771118164 }], c: 'd' }"],
}
INVALID_MESSAGES = [
    "{ nope: 1 }",
    "{ count: -1 }",
    "{ count: 1.5 }",
    "{ name: 7 }",
    "{ color: 'PINK' }",
    "{ price: 1e39 }",
    "{ text: 'a', number: 1 }",
    "{ parts: {} }",
    "{ data: '%%%' }",
    "{ at: 'yesterday' }",
    f"{{ extra: {{ {TYPE}no.Such' }} }}",
]
LOADS = {
    "files": "client.load([], 'shop.proto', 'gift.proto');",
    "files in another order": "client.load(['.'], 'gift.proto', 'types/part.proto', 'shop.proto');",
    "two loads": "client.load(['none', '.'], 'shop.proto'); client.load(null, 'gift.proto');",
    "protoset": "client.loadProtoset('all.pb');",
    "file and protoset": "client.loadProtoset('all.pb'); client.load([], 'shop.proto');",
    "reflection": "",
    "file and reflection": "client.load([], 'gift.proto');",
}
INVALID_LOADS = {
    "client.load([], 'missing.proto');": b"",
    "client.load([], 'bad.proto');": b"syntax = 'proto3'; message A { Nope a = 1; }",
    "client.load(['.'], 'bad.proto');": b"syntax = 'proto3'; message A { int32 a = 1 ",
    "client.load(null, 'bad.proto');": b"edition = '2099'; message A {}",
    "client.loadProtoset('bad.proto');": b"not a protoset",
}
HEADER = """import grpc from 'k6/net/grpc';
const client = new grpc.Client();
const short = (message) => (message?.name?.length > 99 ? message.name.length : message);
const problem = (error) => error && { code: error.code, message: said(error.message), details: error.details };
"""


@dataclass
class Step:
    """One connection with one call. The strings are JavaScript."""

    kind: str  # `invoke`, `asyncInvoke`, or the method of a stream.
    messages: list[str]
    plan: dict[str, Any]
    method: str
    address: str = "__ENV.SERVER"
    connect: dict[str, str] = field(default_factory=dict)
    params: dict[str, str] = field(default_factory=dict)
    metadata: dict[str, str] = field(default_factory=dict)
    before_call: str = ""
    on_result: str = ""

    @property
    def is_unary(self) -> bool:
        return self.kind.endswith("nvoke")

    def code(self) -> str:
        metadata = {"'x-plan'": json.dumps(json.dumps(self.plan)), **self.metadata}
        params = literal({"metadata": literal(metadata), **self.params})
        lines = ["client.close();", f"client.connect({self.address}, {literal(self.connect)});", "note('connected');"]
        lines.append(self.before_call)

        if self.is_unary:
            lines += [
                f"const response = await client.{self.kind}('{self.method}', {self.messages[0]}, {params});",
                "const { status, message, error, headers, trailers } = response;",
                "note('response', { status, message: short(message), error: problem(error), headers, trailers });",
                "check(response, { ok: () => status === grpc.StatusOK });",
                self.on_result,
                "note('name', typeof message.name);",
            ]
        else:
            lines += [
                f"const stream = new grpc.Stream(client, '{self.method}', {params});",
                f"stream.on('data', (message) => {{ note('data', short(message)); {self.on_result} }});",
                *(f"stream.write({message});" for message in self.messages),
                "stream.end();",
                # k6 repeats an error if both its reader and its writer notice it.
                "let errors = 0;",
                "stream.on('error', (error) => errors++ || (note('error', problem(error)), check(0, { ok: false })));",
                "stream.on('end', () => note('end'));",
            ]
        return "\n".join(lines)


def literal(members: Mapping[str, str]) -> str:
    return "{ " + ", ".join(f"{name}: {value}" for name, value in members.items()) + " }"


def message_of(random: Random) -> str:
    names = random.sample(sorted(FIELDS), random.randint(0, 6))
    return literal({name: random.choice(FIELDS[name]) for name in names})


def healthy_step(random: Random, number: int, *, reflects: bool) -> Step:
    kind = random.choice(["invoke", "invoke", "asyncInvoke", "List", "Last", "Chat"])
    sends = random.randint(0, 3) if kind in ("Last", "Chat") else 1
    replies = random.randint(0, 3) if kind in ("List", "Chat") else 1
    plan: dict[str, Any] = {"step": number, "sends": sends, "replies": replies}
    plan |= {name: True for name in ("headers", "trailers", "compresses") if random.random() < 0.3}

    method = random.choice(["", "/"]) + "shop.Shop/" + ("Echo" if kind.endswith("nvoke") else kind)
    step = Step(kind, [message_of(random) for _ in range(sends)], plan, method)
    step.connect = {"plaintext": "true", "reflect": json.dumps(reflects)}

    extras = [
        (step.params, "timeout", random.choice(["'30s'", "20000"])),
        (step.params, "tags", random.choice(["{ team: 'a' }", "{ name: 'own' }"])),
        (step.metadata, "'X-Token'", "'Bearer a b'"),
        (step.metadata, "'x-id-bin'", "new Uint8Array([0, 255, 7, 8])"),
        (step.connect, "maxReceiveSize", "1e6"),
    ]
    for members, name, value in extras:
        if random.random() < 0.2:
            members[name] = value
    if random.random() < 0.07:
        step.params["discardResponseMessage"] = "true"
    return step


def break_server(random: Random, step: Step) -> None:
    plan = step.plan
    fault = random.choice(
        ["status"] * 5 + ["transport"] * 3 + ["message", "message", "size", "hang", "count", "closed"]
    )

    # The broken server needs a schema from files, because it cannot describe its services.
    if fault == "status" or (fault == "transport" and step.connect["reflect"] == "true"):
        plan["code"] = random.randint(1, 16)
        plan["text"] = random.choice(["server: busy", "server: 100% of zoë\n"])
        plan["replies"] = random.choice([0, 0, plan["replies"]])
        if random.random() < 0.5:
            plan["details"] = random.choices(["part", "part", "gift", "gift", "unknown"], k=random.randint(0, 2))
    elif fault == "transport":
        step.address = "__ENV.BROKEN"
    elif fault == "message":
        plan["last"] = random.choice(["garbage", "unknown any", "empty any", "newer"])
    elif fault == "size":
        size, limit = random.choice(
            [(2000, 1000), (2000, 1000), (5_000_000, 0), (5_000_000, 6e6), (20_000_000, 3e7), (20_000_000, 0)]
        )
        plan |= {"last": "large", "size": size}
        step.connect["maxReceiveSize"] = str(int(limit))
    elif fault == "hang":
        plan |= {"hangs": True, "replies": random.choice([0, plan["replies"]])}
        step.params["timeout"] = "'700ms'"
    elif fault == "count":
        plan["replies"] = random.choice([0, 2])
    else:
        step.address = "__ENV.CLOSED"


def break_script(random: Random, step: Step) -> None:
    fault = random.choice(["message"] * 3 + ["method", "param", "metadata", "connect", "size", "closed", "throw"])

    if fault == "message":
        step.messages = [random.choice(INVALID_MESSAGES)]
        # Without a timeout, k6 never ends a stream whose message it cannot encode.
        step.params["timeout"] = "'5s'"
        step.plan["sends"] = 1
    elif fault == "method":
        step.method = random.choice(["shop.Shop/Nope", "shop.Old/Gone", "Echo", ""])
    elif fault == "param":
        name, value = random.choice([("headers", "{}"), ("timeout", "'soon'"), ("tags", "{ a: {} }")])
        step.params[name] = value
    elif fault == "metadata":
        name, value = random.choice(
            [("n", "1"), ("n", "undefined"), ("'a-bin'", "'a'"), ("n", "'é'"), ("'a b'", "'c'")]
        )
        step.metadata[name] = value
    elif fault == "connect":
        name, value = random.choice([("insecure", "true"), ("plaintext", "'true'"), ("maxSendSize", "-1")])
        step.connect[name] = value
    elif fault == "size":
        step.connect["maxSendSize"] = "300"
        step.messages = ["{ name: 'x'.repeat(400) }"]
        step.plan["sends"] = 1
    elif fault == "closed":
        step.before_call = "client.close();"
    else:
        # Further messages would race with the exception.
        step.plan["replies"] = 1
        step.on_result = "message.no.such;"


@dataclass
class GrpcServers:
    server: GrpcServer
    broken: BrokenServer
    closed_port: int
    first_broken_step: int

    def addresses(self) -> Mapping[str, str]:
        ports = {"SERVER": self.server.port, "BROKEN": self.broken.server_address[1], "CLOSED": self.closed_port}
        return {name: f"127.0.0.1:{port}" for name, port in ports.items()}

    def take_requests(self) -> list[tuple[int, dict[str, Any]]]:
        # The broken server reads no headers, so it does not know the steps.
        requests = self.server.requests + [
            (self.first_broken_step, {"messages": count_messages(it)}) for it in self.broken.bodies
        ]
        self.server.requests.clear()
        self.broken.bodies.clear()
        return requests


@contextmanager
def setup(seed: int) -> Iterator[tuple[Case, Servers]]:
    random = Random(f"grpc {seed}")
    faulty = random.choice([None, None, None, "server", "server", "script"])
    schema = schema_in(random.choice(["proto3", "proto3", *FIRST_LINES]))
    loading = random.choice(sorted(LOADS))

    steps = [healthy_step(random, number, reflects="reflection" in loading) for number in range(STEPS)]
    for step in random.sample(steps, 3 if faulty else 0):
        (break_server if faulty == "server" else break_script)(random, step)

    status = random.choice([0, *(step.plan.get("code", 0) for step in steps)])
    thresholds = {"checks": ["rate==1"], f"grpc_req_duration{{status:{status},method:Chat}}": ["max>0"]}
    options: dict[str, Any] = {"thresholds": dict(random.sample(sorted(thresholds.items()), random.randint(0, 2)))}
    options |= {"userAgent": "shopper/1"} if random.random() < 0.2 else {}

    files = {**schema.sources, "all.pb": schema.protoset}
    header = HEADER + LOADS[loading]
    if faulty == "script" and random.random() < 0.2:
        load, files["bad.proto"] = random.choice(sorted(INVALID_LOADS.items()))
        header += load
    case = Case(header, [step.code() for step in steps], options, faulty, files)

    first_broken = next((number for number, step in enumerate(steps) if "BROKEN" in step.address), 0)
    with (
        closing(GrpcServer(schema, reflects=faulty != "server" or random.random() < 0.9)) as server,
        closing(BrokenServer(fault := random.choice(sorted(FAULTS)))) as broken,
        closed_port() as port,
    ):
        case.header += f"\n// The broken server's fault: {fault}"
        yield case, GrpcServers(server, broken, port, first_broken)
