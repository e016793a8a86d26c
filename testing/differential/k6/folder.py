"""The command `folder`."""

import json
import re
import tempfile
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..differences import Difference, Facts, differences
from ..intended import IntendedDifferences
from ..processes import CannotCompare
from ..recording import RecordingServer, Request
from . import sandbox
from .anyhost import AnyHost
from .certificates import Authority
from .chance import is_chance
from .facts import describe_request, finished_requests, flatten
from .shorten import Prepared, prepare, read
from .tools import RUN, Tool, Tools
from .uploads import describe_body, without_times

ENTRY = re.compile(r"export\s+(default\s+(async\s+)?(function|\()|(const|let|var)\s+options\b)")
IMPORTS_K6 = re.compile(r"""['"]k6(/[\w/]+)?['"]""")
# A value that k6 picks at random from two is the same in so many runs with a probability below 1 %.
MOST_K6_RUNS = 8
# They also count the idle iterations that fill a duration.
OF_TIMING = ("iterations", "iteration_duration", "dropped_iterations")


@dataclass(frozen=True)
class Plan:
    folder: Path
    listing: Path | None
    imports: dict[str, Path]
    variables: Sequence[str]
    only: str
    most_shown: int
    vus: int
    keeps_executors: bool

    def entries(self) -> list[Path]:
        if self.listing:
            names = self.listing.read_text(encoding="utf-8").splitlines()
            paths = [self.folder / name for name in names if name]
        else:
            paths = entries_of(self.folder)
        for path in paths:
            if not path.is_file() or not path.resolve().is_relative_to(self.folder):
                raise CannotCompare(f"{path} is not a file in {self.folder}")
        return [path.resolve() for path in paths if re.search(self.only, str(path.relative_to(self.folder)))]


@dataclass
class Outcome:
    facts: Facts
    has_summary: bool
    request_count: int
    stderr: str

    def request_at(self, place: str) -> str:
        return self.facts.get(f"{place.partition('.')[0]}.line", "")


def entries_of(folder: Path) -> list[Path]:
    scripts = (path for path in sorted(folder.rglob("*.[jt]s")) if path.is_file() and "node_modules" not in path.parts)
    return [path for path in scripts if ENTRY.search(read(path)) and IMPORTS_K6.search(read(path))]


def route(request: Request) -> str:
    """Leaves out what can be an ID, so that the same request has the same route in each run."""
    path = re.sub(r"[^/]*\d[^/]*", "*", request.target.partition("?")[0])
    return f"{request.method} {'https' if request.is_tls else 'http'}://{request.header('host')}{path}"


def request_facts(requests: Sequence[Request], *, is_ordered: bool) -> Facts:
    described = [{"route": route(request), **describe_request(request)} for request in requests]
    for each in described:
        each["body"] = describe_body(each["body"])
    if not is_ordered:
        described.sort(key=lambda each: (each["route"], json.dumps(each, sort_keys=True)))
    facts = {"number of requests": str(len(described))}
    for at, request in enumerate(described):
        facts |= flatten(f"requests[{at}]", request)
    return facts


def summary_facts(summary: dict[str, Any]) -> Facts:
    described = without_times(summary)
    return flatten("metrics", described["metrics"]) | flatten("root_group", described["root_group"])


@dataclass
class Stage:
    server: RecordingServer
    hosts: AnyHost
    scratch: Path
    certificate: Path
    variables: Sequence[str]

    def run(self, tool: Tool, prepared: Prepared) -> Outcome:
        prepared.report.unlink(missing_ok=True)
        words = [*RUN, *(word for each in self.variables for word in ("-e", each)), prepared.script.name]
        # Without the second variable, k6 tries to download a binary for the extensions that a script imports.
        env = {"SSL_CERT_FILE": str(self.certificate), "K6_AUTO_EXTENSION_RESOLUTION": "false"}
        ending = tool.call(words, prepared.script.parent, self.scratch, env, limit=90)
        requests = [request for request in finished_requests(self.server) if not self.hosts.imported_file(request)]
        report = json.loads(read(prepared.report)) if prepared.report.exists() else None
        facts = {"exit code": str(ending.code), "summary": "written" if report else "missing"}
        if report:
            facts |= request_facts(requests, is_ordered=report["scenarios"] == 1 and not prepared.overlaps_requests)
            for name in OF_TIMING if prepared.keeps_executors else ():
                report["summary"]["metrics"].pop(name, None)
            facts |= summary_facts(report["summary"]) | flatten("outputs of handleSummary", report["outputs"])
        return Outcome(facts, bool(report), len(requests), ending.stderr)

    def examine(
        self, tools: Tools, table: IntendedDifferences, prepared: Prepared, k6: Outcome
    ) -> tuple[list[Difference], int, str]:
        """Returns the differences, the number of those that are due to chance, and what Hyperscale printed."""
        ours = self.run(tools.ours, prepared)
        found = real = table.unexplained(differences(k6.facts, ours.facts, k6.request_at))
        # These runs come after ours, so a time that differs in ours also differs between them and the first.
        runs = [k6.facts]
        while real and ours.has_summary and len(runs) < MOST_K6_RUNS:
            runs.append(self.run(tools.k6, prepared).facts)
            real = [difference for difference in found if not is_chance(difference, runs)]
        return real, len(found) - len(real), ours.stderr


def last_line(text: str) -> str:
    return re.sub(r'^time="\S+" level=\w+ msg=', "", text.strip().rpartition("\n")[2])[:200]


def compare(stage: Stage, tools: Tools, plan: Plan, entries: Sequence[Path]) -> bool:
    table, counts = IntendedDifferences("k6 folder"), Counter[str]()
    for entry in entries:
        name = entry.relative_to(plan.folder)
        prepared = prepare(entry, plan.folder, stage.scratch, plan.vus, keeps_executors=plan.keeps_executors)
        k6 = stage.run(tools.k6, prepared)
        if not k6.has_summary:
            print(f"skipped    {name}: exit code {k6.facts['exit code']} in k6: {last_line(k6.stderr)}", flush=True)
            continue
        real, by_chance, stderr = stage.examine(tools, table, prepared, k6)
        counts.update(compared=1, equal=int(not real), sending=int(k6.request_count > 0))
        counts.update(equal_sending=int(not real and k6.request_count > 0))
        ignored = f", {by_chance} of {len(k6.facts)} facts vary in k6" if by_chance else ""
        print(f"{'DIFFERENT' if real else 'equal':10} {name}: {k6.request_count} requests{ignored}", flush=True)
        if real:
            for difference in real[: plan.most_shown]:
                print(f"{difference}" + (f"\n    in:   {difference.code[:200]}" if difference.code else ""))
            print(f"  differences in all: {len(real)}", flush=True)
            if real[0].place in ("exit code", "summary"):
                print(f"  Hyperscale printed: {' '.join(stderr.split())[:400]}", flush=True)
    if not counts["compared"]:
        raise CannotCompare(f"k6 runs none of the {len(entries)} scripts")
    table.report()
    print(f"k6 runs {counts['compared']} of {len(entries)} scripts")
    print(f"{counts['sending']} of them send at least one request, and {counts['equal_sending']} of those are equal")
    print(f"{counts['equal']} of {counts['compared']} are equal ({100 * counts['equal'] / counts['compared']:.1f} %)")
    return counts["equal"] == counts["compared"]


def run(tools: Tools, plan: Plan) -> bool:
    entries = plan.entries()
    sandbox.enter()
    with tempfile.TemporaryDirectory() as name, sandbox.disposable_view(plan.folder, Path(name)):
        scratch, hosts = Path(name), AnyHost(plan.imports)
        authority = Authority(scratch)
        sandbox.resolve_all_names(scratch)
        with RecordingServer(hosts, authority.context) as server:
            sandbox.redirect_all_ports(server.port)
            return compare(Stage(server, hosts, scratch, authority.certificate, plan.variables), tools, plan, entries)
