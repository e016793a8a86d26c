"""Runs a case with both tools, and compares their exit codes, requests, samples, and what the script saw."""

import json
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol
from urllib.parse import unquote

from ...campaign import Campaign, CaseResult
from ...differences import Facts, differences
from ...intended import IntendedDifferences
from ..facts import flatten
from ..tools import RUN, Tool, Tools

LIMIT_SECONDS = 20
MOST_K6_RUNS = 4
NOTE = re.compile(r"@@(\S+?)@@")
# `k6/experimental/websockets` passes pongs through another goroutine than messages.
UNORDERED_EVENTS = ("async pong",)
CAPTIONS = {
    "faulty server": "cases with a faulty server",
    "faulty script": "cases with a faulty script",
    "failing": "cases in which k6 exits with an error",
    "requests": "requests that k6 sent",
    "facts": "facts compared",
    "repeated": "cases that needed more than the first k6 run",
}
# Each step is an iteration, so an exception ends only that step.
PRELUDE = """
import { check } from 'k6';
import exec from 'k6/execution';

const note = (...values) => console.log(`@@${encodeURIComponent(JSON.stringify([__ITER, values]))}@@`);
// The tools word their own errors differently, but must pass on those of the server.
const said = (text) => (String(text).startsWith('server:') ? text : text && '(a message)');

export default function () {
  exec.vu.metrics.tags.step = __ITER;
  return steps[__ITER]();
}
"""


@dataclass
class Case:
    header: str  # The imports and the init code.
    steps: list[str]  # The bodies of functions.
    options: dict[str, Any]
    faulty: str | None  # `server` or `script`.
    files: dict[str, bytes] = field(default_factory=dict)

    def script(self) -> str:
        options = json.dumps({"iterations": len(self.steps), **self.options})
        steps = "".join(f"async () => {{\n{step}\n}},\n" for step in self.steps)
        return f"{self.header}\n{PRELUDE}\nexport const options = {options};\nconst steps = [\n{steps}];\n"

    def code_of(self, place: str) -> str:
        step = re.match(r"step (\d+)", place)
        return f"{self.header}\n{self.steps[int(step[1])]}" if step else self.script()


@dataclass(frozen=True)
class Observation:
    facts: Facts
    exit_code: int | None
    request_count: int


class Servers(Protocol):
    """The servers of one case."""

    def addresses(self) -> Mapping[str, str]:
        """The variables with which the script finds them."""

    def take_requests(self) -> list[tuple[int, dict[str, Any]]]:
        """Each request since the last call, with the number of its step. The client must have exited."""


Setup = Callable[[int], AbstractContextManager[tuple[Case, Servers]]]


def sample_counts(lines: str) -> Counter[str]:
    """Counts the samples of the protocols by their step, their metric, and their tags."""
    counts: Counter[str] = Counter()
    for sample in map(json.loads, lines.splitlines()):
        if sample["type"] != "Point" or not sample["metric"].startswith(("grpc_", "ws_", "checks")):
            continue

        tags = dict(sample["data"]["tags"])
        if sample["metric"].startswith("grpc_streams"):
            # k6 adds the status to these when the stream ends, in a race with its last messages.
            tags.pop("status", None)
        step = tags.pop("step")
        value = f" = {float(sample['data']['value'])}" if sample["metric"] == "checks" else ""
        counts[f"step {step} samples of {sample['metric']}{json.dumps(tags, sort_keys=True)}{value}"] += 1
    return counts


def meets_threshold(lines: str, name: str, expression: str) -> bool:
    """Evaluates a threshold of the generators on the samples of a run."""
    metric, _, selector = name.rstrip("}").partition("{")
    tags = dict(pair.split(":") for pair in selector.split(",") if pair)
    values = [
        sample["data"]["value"]
        for sample in map(json.loads, lines.splitlines())
        if sample["type"] == "Point" and sample["metric"] == metric and tags.items() <= sample["data"]["tags"].items()
    ]

    statistic, comparison, limit = re.split("(==|>)", expression)
    if statistic == "rate" and not values:
        return True
    measured = {"count": sum(values), "max": max(values, default=0), "rate": sum(values) / max(len(values), 1)}
    return measured[statistic] == float(limit) if comparison == "==" else measured[statistic] > float(limit)


def describe_exit(code: int | None, case: Case, lines: str) -> str:
    """An intended difference in the samples can change a threshold, so a code is compared with the tool's own."""
    thresholds = case.options["thresholds"].items()
    passes = all(meets_threshold(lines, name, each) for name, expressions in thresholds for each in expressions)
    return "that of its thresholds" if code == (0 if passes else 99) else str(code)


def observe(tool: Tool, case: Case, servers: Servers, folder: Path) -> Observation:
    samples = folder / "samples.json"
    samples.write_text("")
    variables = [word for name, address in servers.addresses().items() for word in ("-e", f"{name}={address}")]
    # Otherwise, k6 exits with another code for an invalid script.
    environment = {"K6_AUTO_EXTENSION_RESOLUTION": "false"}
    words = [*RUN, *variables, "--out", f"json={samples.name}", "script.js"]
    ending = tool.call(words, folder, folder, environment, LIMIT_SECONDS)

    lists: dict[str, list[Any]] = {}
    for step, values in (json.loads(unquote(text)) for text in NOTE.findall(ending.stderr)):
        lists.setdefault(f"step {step} {values[0]}", []).append(values[1:])
        if values[0] not in UNORDERED_EVENTS:
            lists.setdefault(f"step {step} events", []).append(values[0])
    requests = servers.take_requests()
    for step, request in requests:
        lists.setdefault(f"step {step} requests", []).append(request)

    facts = {"exit code": describe_exit(ending.code, case, samples.read_text())}
    for place, values in sorted(lists.items()):
        facts |= {place: " ".join(values)} if place.endswith(" events") else flatten(place, values)
    facts |= {place: str(count) for place, count in sample_counts(samples.read_text()).items()}
    return Observation(facts, ending.code, len(requests))


def examine(tools: Tools, table: IntendedDifferences, case: Case, servers: Servers, folder: Path) -> CaseResult:
    (folder / "script.js").write_text(case.script(), encoding="utf-8")
    for name, content in case.files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)

    reference = observe(tools.k6, case, servers, folder)
    ours = observe(tools.ours, case, servers, folder).facts
    found = table.unexplained(differences(reference.facts, ours, case.code_of))

    result = CaseResult()
    result.counts[f"faulty {case.faulty}"] = 1
    result.counts["failing"] = int(reference.exit_code != 0)
    result.counts["requests"] = reference.request_count
    result.counts["facts"] = len(reference.facts | ours)
    result.counts["repeated"] = int(bool(found))

    # The goroutines of k6 race with each other, so a step must equal that of one of several runs.
    for _ in range(MOST_K6_RUNS - 1):
        if not found:
            break
        again = table.unexplained(differences(observe(tools.k6, case, servers, folder).facts, ours, case.code_of))
        differing = {part_of(difference.place) for difference in again}
        found = [difference for difference in found if part_of(difference.place) in differing]

    result.problems += map(str, found[:6])
    return result


def part_of(place: str) -> str:
    """The step of a fact, or the place itself if the fact is about the whole run."""
    step = re.match(r"step \d+", place)
    return step[0] if step else place


def run(command: str, setup: Setup, tools: Tools, seeds: Sequence[int], at_once: int) -> bool:
    table = IntendedDifferences(f"k6 {command}")
    campaign = Campaign()

    def examine_seed(seed: int, folder: Path) -> CaseResult:
        with setup(seed) as (case, servers):
            return examine(tools, table, case, servers, folder)

    campaign.run(seeds, examine_seed, at_once)
    campaign.require(campaign.counts["requests"] > 0, "k6 has sent no request")
    table.report()
    return campaign.finish(CAPTIONS)
