"""Sends the same requests to the REST API of k6 and of Hyperscale, and compares the responses.

Each case is a dialog with one process. The status, content type, and body of each response must be equal, and so must
the requests that the target has received and the exit code. Values that depend on timing are compared by type.
"""

import http.client
import json
import re
import signal
import socket
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

from ..campaign import Campaign, CaseResult
from ..differences import Facts, differences
from ..intended import IntendedDifferences
from ..processes import Process, start_in, until
from ..recording import RecordingServer, Response
from .tools import Tool, Tools

LIMIT_SECONDS = 60
# The values of k6's `status`.
PAUSED, SETUP, RUNNING, TEARDOWN, ENDED, INTERRUPTED = 4, 6, 7, 8, 9, 10
# What the starter and the stopper of k6-operator send.
START = {"paused": False, "stopped": False}
STOP = {"paused": False, "stopped": True}

PRELUDE = """\
import http from 'k6/http';
import exec from 'k6/execution';
import { check, group, sleep } from 'k6';
import { Counter, Gauge, Rate, Trend } from 'k6/metrics';
const note = (what, data) => http.post(`${__ENV.TARGET}/${what}`, String(JSON.stringify(data)));
"""
LIFECYCLE = """
export function setup() { note('setup'); return { list: [1, 2.5, '<é>'] }; }
export function teardown(data) { note('teardown', data); }
"""
ONE_NOTE = "export default function (data) { note('iteration', data); }"
WAITING = "export default function (data) { note('iteration', data); sleep(600); }"


class Dialog:
    """A running tool, and the facts that its responses have given."""

    def __init__(self, process: Process, port: int, target: RecordingServer) -> None:
        self.process = process
        self.port = port
        self.target = target
        self.facts: Facts = {}
        self.request_count = 0

    def exchange(self, method: str, path: str, body: str | None = None) -> tuple[http.client.HTTPResponse, str]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=LIMIT_SECONDS)
        try:
            connection.request(method, path, None if body is None else body.encode())
            response = connection.getresponse()
            return response, response.read().decode()
        finally:
            connection.close()

    def send(self, method: str, path: str, body: str | None = None, *, racing: tuple[str, ...] = ()) -> None:
        """Records a response. The `racing` attributes change at about the time of the request, even in k6."""
        response, text = self.exchange(method, path, body)
        self.request_count += 1
        place = f"{self.request_count} {method} {path} {body or ''}".strip()

        self.facts[f"{place}: status"] = str(response.status)
        for header in ("Content-Type", "Location"):
            self.facts[f"{place}: {header}"] = response.getheader(header, "")
        try:
            self.add_json(f"{place}: body", json.loads(text), racing)
        except ValueError:
            self.facts[f"{place}: body"] = text

    def add_json(self, place: str, value: Any, racing: tuple[str, ...]) -> None:
        if isinstance(value, list):
            # k6 lists metrics, groups, and checks in the random order of a Go map.
            keys = [item.get("id", index) if isinstance(item, dict) else index for index, item in enumerate(value)]
            value = {f"[{key}]": item for key, item in zip(keys, value, strict=True)} or "(empty)"
        if not isinstance(value, dict):
            is_measured = MEASURED.search(place) and isinstance(value, int | float)
            self.facts[place] = "(a number)" if is_measured else json.dumps(value)
            return

        self.facts[place] = "(an object)"
        for key, member in value.items():
            self.add_json(f"{place}.{key}", type(member).__name__ if key in racing else member, racing)

    def change(self, attributes: dict[str, object], *, racing: tuple[str, ...] = ()) -> None:
        document = {"data": {"attributes": attributes, "id": "default", "type": "status"}}
        self.send("PATCH", "/v1/status", json.dumps(document), racing=racing)

    def start(self) -> None:
        self.change(dict(START), racing=("status", "running", "vus"))

    def wait_for(self, **wanted: object) -> None:
        """Waits until the status has these attributes, and records it."""

        def has_status() -> bool:
            attributes = json.loads(self.exchange("GET", "/v1/status")[1])["data"]["attributes"]
            return all(attributes[key] == value for key, value in wanted.items())

        until(f"the status has {wanted}", has_status, LIMIT_SECONDS)
        self.send("GET", "/v1/status")

    def wait_for_sample(self, metric: str, statistic: str, value: float) -> None:
        def has_value() -> bool:
            document = json.loads(self.exchange("GET", f"/v1/metrics/{metric}")[1])
            return bool(document["data"]["attributes"]["sample"][statistic] == value)

        until(f"{metric} has the {statistic} {value}", has_value, LIMIT_SECONDS)

    def wait_for_requests(self, count: int) -> None:
        until(f"the target has {count} requests", lambda: len(self.target.requests) >= count, LIMIT_SECONDS)

    def interrupt(self) -> None:
        self.process.child.send_signal(signal.SIGTERM)


# Times, rates per second, and sizes, which include headers such as `User-Agent`.
MEASURED = re.compile(
    r"(http_req_(?!failed)\w+|(iteration|group)_duration|data_(sent|received))\b.*\.sample\."
    r"|(iterations|http_reqs|orders)\b.*\.sample\.rate"
)


@dataclass(frozen=True)
class Case:
    script: str
    flags: str
    talk: Callable[[Dialog], None]


def talk_routes(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    paths = "/ /ping /other /v1 /v1/ /v1/other //v1/status /v1/./status /v1/status/ /v1/status?a=b /v1/setup/x"
    paths += " /v1/status /v1/metrics/ /v1/metrics/none /v1/groups /v1/groups/ /v1/groups/none"
    for path in paths.split():
        for method in ("GET", "POST", "PUT", "DELETE"):
            api.send(method, path)
    api.send("GET", "/metrics")
    for method in ("GET", "PATCH", "DELETE"):
        api.send(method, "/v1/teardown")
        api.send(method, "/v1/setup")
    api.send("POST", "/v1/metrics")
    # The script has neither function.
    api.send("POST", "/v1/setup")
    api.send("POST", "/v1/teardown")
    api.interrupt()


def talk_invalid_bodies(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    malformed = ["x", "{", '{"a"}', '{"a":1,}', "[1,]", "[1 2]", '{"a":1 "b"}', "{a:1}", "{} {}", '{"a":tx}']
    misshapen = ["", "null", "[]", '"a"', "{}", '{"data":1}', '{"data":{"id":1}}', '{"data":{"attributes":[]}}']
    for body in malformed + misshapen:
        api.send("PATCH", "/v1/status", body)
    for body in malformed:
        api.send("PUT", "/v1/setup", body)

    values_by_name: dict[str, list[object]] = {
        "paused": ["x", 1, None, True],
        "stopped": ["x", 1, None, False],
        "vus": ["x", "3", 1.5, True, None, 3],
        "vus-max": [3],
        "status": ["x", 7],
        "running": [0],
        "PAUSED": [True],
        "unknown": [1],
    }
    for name, values in values_by_name.items():
        for value in values:
            api.change({name: value})
    api.change(dict(STOP), racing=("status",))


def talk_operator(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.send("GET", "/v1/setup")
    api.facts["requests while paused"] = str(len(api.target.requests))
    api.start()
    api.wait_for_requests(4)
    api.wait_for(status=RUNNING, vus=3)

    api.send("GET", "/v1/setup")
    api.start()
    api.change({"paused": True})
    api.change({"vus": 1})
    api.change(dict(STOP), racing=("status", "vus"))


def talk_private_load_zone(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.send("POST", "/v1/teardown")
    api.send("POST", "/v1/setup")
    api.send("GET", "/v1/setup")
    for body in ("null", "", '"text"', '{"token": [1, 2]}'):
        api.send("PUT", "/v1/setup", body)
        api.send("POST", "/v1/teardown")

    api.start()
    api.wait_for(status=ENDED)
    api.send("POST", "/v1/teardown")
    api.interrupt()


def talk_replaced_data(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.send("PUT", "/v1/setup", '{"given": true}')
    api.start()
    api.wait_for(status=ENDED)
    api.send("GET", "/v1/setup")
    api.interrupt()


def talk_failed_calls(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.send("POST", "/v1/setup")
    api.send("POST", "/v1/teardown")
    api.send("GET", "/v1/setup")
    api.start()
    api.wait_for(status=ENDED)
    api.interrupt()


def talk_stages(api: Dialog) -> None:
    for stage, vus in ((SETUP, 0), (RUNNING, 1), (TEARDOWN, 0), (ENDED, 0)):
        api.wait_for(status=stage, vus=vus)
    api.interrupt()


def read_metrics(api: Dialog) -> None:
    api.send("GET", "/v1/metrics")
    for metric in ("checks", "orders", quote("orders{kind:big}")):
        api.send("GET", f"/v1/metrics/{metric}")
    api.send("GET", "/v1/groups")
    api.send("GET", "/v1/groups/d41d8cd98f00b204e9800998ecf8427e")


def talk_metrics(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.wait_for_sample("vus_max", "value", 2)
    read_metrics(api)

    api.start()
    api.wait_for(status=RUNNING, vus=2, tainted=True)
    api.wait_for_sample("iterations", "count", 4)
    api.wait_for_sample("vus", "value", 2)
    read_metrics(api)

    api.change(dict(STOP), racing=("status", "vus"))
    api.wait_for(status=INTERRUPTED)
    api.send("GET", "/v1/metrics/orders")
    api.interrupt()


def talk_scaling(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.change({"vus": 2})
    api.start()
    api.wait_for(status=RUNNING, vus=2)

    for wrong in ({"vus": 5}, {"vus": -1}, {"vus-max": 3}, {"vus": 6, "vus-max": 5}):
        api.change(dict(wrong))
    api.change({"vus": 4, "vus-max": 4}, racing=("vus",))
    api.wait_for(vus=4)
    api.change({"paused": True}, racing=("vus",))
    api.wait_for(paused=True, vus=0)
    api.change({"paused": True})
    api.change({"paused": False}, racing=("vus",))
    api.wait_for(paused=False, vus=4)
    api.change({"vus": 1}, racing=("vus",))
    api.wait_for(vus=1)
    api.change(dict(STOP), racing=("status", "vus"))


def talk_until(stage: int, api: Dialog) -> None:
    api.wait_for(status=stage)
    api.interrupt()


def talk_failed_threshold(api: Dialog) -> None:
    api.wait_for(status=ENDED, tainted=True)
    api.interrupt()


def talk_stop_while_paused(api: Dialog) -> None:
    api.wait_for(status=PAUSED)
    api.change(dict(STOP), racing=("status",))
    talk_until(INTERRUPTED, api)


def talk_interrupt(api: Dialog) -> None:
    api.wait_for_requests(2)
    api.wait_for(status=RUNNING, vus=1)
    api.interrupt()


METRICS = """
export const options = {
  vus: 2,
  duration: '10m',
  thresholds: { checks: ['rate>0.9'], 'orders{kind:big}': ['count>0'], 'orders{kind:none}': ['count<1'] },
};
const [orders, level, hits, size] = [new Counter('orders'), new Gauge('level'), new Rate('hits'), new Trend('size')];
export default function () {
  if (__ITER === 2) sleep(600);
  check(1, { outside: true });
  group('shop', () => group('pay', () => check(note('pay'), { paid: true, shipped: false })));
  orders.add(2, { kind: 'big' });
  level.add(7);
  hits.add(__ITER);
  size.add(64);
}
"""
SLOW_STAGES = """
export function setup() { sleep(4); }
export default function () { sleep(4); }
export function teardown() { sleep(4); }
"""
THROWING = """
export function setup() { throw new Error('no setup'); }
export function teardown() { throw new Error('no teardown'); }
"""
EXTERNAL = """
export const options = { scenarios: { a: { executor: 'externally-controlled', vus: 1, maxVUs: 4, duration: '10m' } } };
export default function () { sleep(0.05); }
"""
SEGMENTS = """
export const options = {
  scenarios: {
    shared: { executor: 'shared-iterations', vus: 5, iterations: 23, exec: 'iteration' },
    each: { executor: 'per-vu-iterations', vus: 7, iterations: 3, exec: 'iteration' },
  },
};
export function iteration() {
  note('iteration', [exec.scenario.name, exec.scenario.iterationInInstance, exec.scenario.iterationInTest]);
  // Which VU gets which iteration is up to chance, but each gets a first one.
  if (__ITER === 0) note('vu', [__VU, exec.vu.idInInstance, exec.vu.idInTest]);
  sleep(0.5);
}
"""
FAILING = "export const options = { thresholds: { iterations: ['count>1'] } };"
ALONE = "--paused --no-setup --no-teardown --linger"

CASES = {
    "routes": Case(ONE_NOTE, "--paused", talk_routes),
    "invalid-bodies": Case(LIFECYCLE + ONE_NOTE, "--paused", talk_invalid_bodies),
    "operator": Case(LIFECYCLE + WAITING, "--paused --vus 3 --duration 10m", talk_operator),
    "private-load-zone": Case(LIFECYCLE + ONE_NOTE, f"{ALONE} --vus 2 --iterations 3", talk_private_load_zone),
    "data-replaced-by-setup": Case(LIFECYCLE + ONE_NOTE, "--paused --linger", talk_replaced_data),
    "data-without-setup": Case(LIFECYCLE + ONE_NOTE, "--paused --linger --no-setup", talk_replaced_data),
    "failed-calls": Case(THROWING + ONE_NOTE, ALONE, talk_failed_calls),
    "failed-setup": Case(THROWING + ONE_NOTE, "--linger", partial(talk_until, ENDED)),
    "failed-threshold": Case(FAILING + ONE_NOTE, "--linger", talk_failed_threshold),
    "aborted": Case("export default () => exec.test.abort();", "--linger", partial(talk_until, INTERRUPTED)),
    "paused-by-option": Case("export const options = { paused: true };" + ONE_NOTE, "", partial(talk_until, PAUSED)),
    "stopped-while-paused": Case(LIFECYCLE + ONE_NOTE, "--paused --linger", talk_stop_while_paused),
    "interrupted": Case(LIFECYCLE + WAITING, "--linger", talk_interrupt),
    "stages": Case(SLOW_STAGES, "--linger", talk_stages),
    "metrics": Case(METRICS, "--paused --linger", talk_metrics),
    "scaling": Case(EXTERNAL, "--paused", talk_scaling),
} | {
    f"segment-{index}": Case(
        SEGMENTS,
        f"--linger --execution-segment {segment} --execution-segment-sequence {sequence}",
        partial(talk_until, ENDED),
    )
    for index, (segment, sequence) in enumerate(
        [(own, "0,1/3,2/3,1") for own in ("0:1/3", "1/3:2/3", "2/3:1")]
        + [(own, "0,1/5,1/2,1") for own in ("0:1/5", "1/5:1/2", "1/2:1")]
    )
}


@contextmanager
def reserved_port() -> Iterator[int]:
    """Keeps other sockets from getting a port by chance, while a server can still listen on it."""
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


def observe(tool: Tool, case: Case, folder: Path) -> Facts:
    folder.mkdir()
    (folder / "script.js").write_text(PRELUDE + case.script, encoding="utf-8")

    with RecordingServer(lambda *_: Response()) as target, reserved_port() as port:
        words = ["run", "--quiet", f"--address=127.0.0.1:{port}", "-e", f"TARGET={target.url}", *case.flags.split()]
        process = start_in(folder, [*tool.command, *words, "script.js"], {"XDG_CONFIG_HOME": str(folder)})
        api = Dialog(process, port, target)
        try:
            case.talk(api)
        except (OSError, http.client.HTTPException) as error:
            # This names the tool, so that two broken dialogs are not equal.
            api.facts["dialog"] = f"{folder.name}: {error!r}"
            with suppress(ProcessLookupError):
                process.kill()
        ending = process.wait(LIMIT_SECONDS)

        target.wait_until_idle()
        received = Counter(f"{request.target} {request.body.decode()}" for request in target.take())

    (folder / "output.txt").write_text(ending.output, encoding="utf-8")
    counts = {f"target: {request}": str(count) for request, count in received.items()}
    return {**api.facts, **counts, "exit code": str(ending.code)}


def examine(tools: Tools, table: IntendedDifferences, name: str, folder: Path) -> CaseResult:
    reference = observe(tools.k6, CASES[name], folder / "k6")
    ours = observe(tools.ours, CASES[name], folder / "hyperscale")

    found = table.unexplained(differences(reference, ours, lambda _: name))
    responses = sum(place.endswith(": status") for place in reference)
    return CaseResult([str(difference) for difference in found], Counter(responses=responses))


def run(tools: Tools, names: list[str], at_once: int) -> bool:
    table = IntendedDifferences("k6 api")
    campaign = Campaign()
    campaign.run(names or list(CASES), partial(examine, tools, table), at_once)
    table.report(with_unused=not names)
    return campaign.finish()
