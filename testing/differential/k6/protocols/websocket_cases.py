"""Generates the scripts of the command `websocket`, for `k6/ws` and `k6/experimental/websockets`."""

import hashlib
import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from random import Random
from typing import Any
from urllib.parse import quote

from ...recording import RecordingServer, Request, closed_port
from ..websocket import CLOSE, PING
from .comparison import Case, Servers
from .websocket_server import plan_of, respond

STEPS = 5
TEXTS = ["'hello'", "''", "'zoë 😀'", "JSON.stringify({ a: [1] })", "'x'.repeat(200)", "'y'.repeat(70000)"]
BUFFERS = ["new Uint8Array([0, 255, 1]).buffer", "new ArrayBuffer(0)", "new Uint8Array([104, 105]).buffer"]
HEADER = """import ws from 'k6/ws';
import { WebSocket } from 'k6/experimental/websockets';
const shown = (data) =>
  typeof data === 'string' ? [data.length, data.slice(0, 30)] : data.size ?? [...new Uint8Array(data)];
"""


@dataclass
class Step:
    """One connection. The strings are JavaScript."""

    is_blocking: bool  # Whether it uses `k6/ws`.
    uses_listeners: bool
    plan: dict[str, Any]
    sends: list[str]
    params: dict[str, str] = field(default_factory=dict)
    origin: str = "'ws://' + __ENV.SERVER"
    protocols: str = "null"
    prepare: str = ""  # It runs before the connection is open.
    on_done: str = "socket.close();"

    def code(self) -> str:
        url = f"{self.origin} + '/chat?plan={quote(json.dumps(self.plan))}'"
        params = "{ " + ", ".join(f"{name}: {value}" for name, value in self.params.items()) + " }"
        data = "event" if self.is_blocking else "event.data"
        handlers = {
            "open": "note('open', socket.readyState, socket.protocol); " + " ".join(self.sends),
            "message": f"note('message', shown({data})); if ({data} === 'done') {{ {self.on_done} }}",
            "ping": "note('ping');",
            "pong": "note('pong');" if self.is_blocking else "note('async pong');",
            "error": "note('error'); check(event, { ok: false });",
            "close": f"note('close', {'event' if self.is_blocking else 'socket.readyState'});",
        }

        if not self.is_blocking:
            form = "socket.addEventListener('{}', {});" if self.uses_listeners else "socket.on{} = {};"
            lines = [form.format(name, f"(event) => {{ {body} }}") for name, body in handlers.items()]
            return "\n".join(
                [f"const socket = new WebSocket({url}, {self.protocols}, {params});", *lines, self.prepare]
            )

        handlers["binaryMessage"] = "note('binary', shown(event));"
        lines = [
            f"const response = ws.connect({url}, {params}, (socket) => {{",
            *(f"socket.on('{name}', (event) => {{ {body} }});" for name, body in handlers.items()),
            self.prepare,
            "});",
            "const { url, status, body, error } = response;",
            "const headers = { ...response.headers, 'Sec-Websocket-Accept': undefined };",
            "note('response', { url, status, body, error: said(error), headers });",
            "check(response, { ok: () => status === 101 });",
        ]
        return "\n".join(lines)


def send_of(random: Random, *, is_blocking: bool) -> str:
    kind = random.choice(["text", "text", "binary", "ping"])
    if kind == "ping":
        return "socket.ping();"
    if kind == "text":
        return f"socket.send({random.choice(TEXTS)});"
    if is_blocking:
        return f"socket.sendBinary({random.choice(BUFFERS)});"
    # k6 1.2 does not recognize its own blobs, so it cannot send them.
    return f"socket.send({random.choice([*BUFFERS, 'new Uint16Array([1, 2])'])});"


def healthy_step(random: Random, number: int) -> Step:
    is_blocking = random.random() < 0.5
    sends = [send_of(random, is_blocking=is_blocking) for _ in range(random.randint(0, 3))]
    plan: dict[str, Any] = {"step": number, "sends": len(sends)}
    plan |= {name: True for name in ("fragments", "pings") if random.random() < 0.25}
    step = Step(is_blocking, random.random() < 0.5, plan, sends)

    extras = {
        "headers": random.choice(
            ["{ 'X-Token': 'a b', n: 1 }", "{ Origin: 'http://a.test' }", "{ 'user-agent': 'me' }"]
        ),
        "tags": random.choice(["{ team: 'a' }", "{ name: 'own' }"]),
        "compression": "'deflate'",
    }
    step.params = {name: value for name, value in extras.items() if random.random() < 0.25}

    close = f"socket.close({random.choice(['', '', '1000', '1001', '4000'])});"
    timer = "socket.setTimeout" if is_blocking else "setTimeout"
    step.on_done = random.choice([close, close, f"{close} {close}", f"{timer}(() => {{ {close} }}, 5);"])
    if not is_blocking:
        step.protocols = random.choice(["null", "undefined", "'v1'", "['v1', 'v2']"])
        step.prepare = random.choice(["", "socket.binaryType = 'arraybuffer';", "socket.onping = null;"])
    return step


def break_server(random: Random, step: Step) -> None:
    late_faults = ["close"] * 4 + ["hang up", "reset", "partial frame", "unknown opcode", "stray fragment"]
    fault = random.choice([*late_faults, *["refusal"] * 4, "no response", "wrong key", "closed"])

    if fault == "refusal":
        step.plan |= {"status": random.choice([200, 302, 401, 429, 503]), "repeats": random.choice([0, 1, 1, 100])}
    elif fault == "closed":
        step.origin = "'ws://' + __ENV.CLOSED"
    else:
        step.plan["fault"] = fault
        step.on_done = "socket.send('go on');"
    if fault == "close":
        step.plan["code"] = random.choice([0, 1000, 1001, 1008, 1011, 4001])


def break_script(random: Random, step: Step) -> None:
    fault = random.choice(["prepare", "prepare", "done", "done", "open", "params", "url"])

    if fault == "prepare" and step.is_blocking:
        step.prepare = random.choice(["socket.on('open', 7);", "socket.on('nope', note);", "socket.nope();"])
    elif fault == "prepare":
        step.prepare = random.choice(
            [
                "socket.onclose(() => note('never')); note('went on');",
                "socket.onmessage(() => note('never')); socket.onpong(); note('went on', typeof socket.onerror);",
                "socket.addEventListener('nope', note);",
                *(
                    f"try {{ {mistake} }} catch {{ note('threw'); }}"
                    for mistake in (
                        "socket.onclose = 'text';",
                        "socket.binaryType = 'text';",
                        "socket.send('early');",
                        "socket.addEventListener('open');",
                    )
                ),
            ]
        )
    elif fault == "done":
        blocking = ["socket.sendBinary('a');", "socket.setTimeout(note, 0);", "socket.close(); socket.send('late');"]
        other = ["socket.send({ a: 1 });", "socket.send(7);", "socket.close(); socket.send('late');"]
        mistake = random.choice(["JSON.parse('done');", *(blocking if step.is_blocking else other)])
        step.on_done = f"{mistake} note('went on'); socket.close();"
    elif fault == "open":
        step.sends = ["socket.no.such;"]
        step.plan["sends"] = 1
    elif fault == "params":
        name, value = random.choice([("compression", "'gzip'"), ("timeout", "'5s'"), ("tags", "{ a: {} }")])
        step.params[name] = value
    else:
        step.origin = random.choice(["'http://' + __ENV.SERVER", "__ENV.UNSET"])


def describe_frame(kind: int, data: bytes) -> str:
    if kind == CLOSE:
        # Clients word the reason for a violation differently.
        return f"close {int.from_bytes(data[:2], 'big')}"
    if kind == PING:
        return "ping"
    return f"{kind}: {data!r}" if len(data) < 50 else f"{kind}: {hashlib.sha256(data).hexdigest()}"


def describe(request: Request) -> dict[str, Any]:
    headers = {name.lower(): value for name, value in request.headers if name.lower() != "sec-websocket-key"}
    frames = ", ".join(describe_frame(kind, data) for kind, data in request.frames)
    return {"target": request.target, "headers": headers, "frames": frames}


@dataclass
class WebSocketServers:
    server: RecordingServer
    closed_port: int

    def addresses(self) -> Mapping[str, str]:
        return {"SERVER": f"127.0.0.1:{self.server.port}", "CLOSED": f"127.0.0.1:{self.closed_port}"}

    def take_requests(self) -> list[tuple[int, dict[str, Any]]]:
        self.server.wait_until_idle()
        return [(plan_of(request)["step"], describe(request)) for request in self.server.take()]


@contextmanager
def setup(seed: int) -> Iterator[tuple[Case, Servers]]:
    random = Random(f"websocket {seed}")
    faulty = random.choice([None, None, "server", "script"])

    steps = [healthy_step(random, number) for number in range(STEPS)]
    for step in random.sample(steps, 3 if faulty else 0):
        (break_server if faulty == "server" else break_script)(random, step)

    thresholds = {"checks": ["rate==1"], "ws_sessions": [f"count=={STEPS}"], "ws_msgs_received": ["count>8"]}
    options: dict[str, Any] = {"thresholds": dict(random.sample(sorted(thresholds.items()), random.randint(0, 2)))}
    options |= {"userAgent": "shopper/1", "throw": random.random() < 0.2, "noCookiesReset": random.random() < 0.3}

    with RecordingServer(respond) as server, closed_port() as port:
        yield Case(HEADER, [step.code() for step in steps], options, faulty), WebSocketServers(server, port)
