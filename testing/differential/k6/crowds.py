"""The command `crowds`."""

import json
import os
import shutil
import signal
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ..campaign import Campaign, CaseResult, Pool
from ..cluster import cluster
from ..differences import Facts, differences
from ..intended import IntendedDifferences
from ..processes import GATE_TOKEN, CannotCompare
from ..recording import Connection, RecordingServer, Request, Response
from .crowd_cases import HELD, Case, case_of
from .crowd_facts import Report, facts_of
from .folder import MOST_K6_RUNS
from .tools import HOME, RUN, Tool, Tools

LIMIT_SECONDS = 4 * HELD
CAPTIONS = {
    "cases repeated": "cases that needed more than the first k6 run",
    "further runs": "  further k6 runs",
    "facts": "facts compared",
    "matched later": "  that matched only a later k6 run",
    "matched without await": "    in which the script awaited nothing",
}


class Witness:
    """Answers the requests of one run, and signals its process."""

    def __init__(self, case: Case) -> None:
        self.case, self.process = case, 0
        self.log: list[tuple[str, Report]] = []
        self.changed = threading.Condition()

    def on_start(self, process: int) -> None:
        self.process = process

    def have_all_begun(self) -> bool:
        begun = Counter(report["name"] for kind, report in self.log if kind == "iteration")
        return all(begun[name] >= count for name, count in self.case.awaited().items())

    def respond(self, request: Request, _connection: Connection) -> Response | None:
        kind = request.target.strip("/")
        with self.changed:
            self.log += [(kind, json.loads(request.body))] if request.body else []
            self.changed.notify_all()
            if kind == "all":
                self.changed.wait_for(self.have_all_begun, timeout=HELD / 2)
        if kind == "all" and self.case.ending.startswith("SIG"):
            os.kill(self.process, signal.Signals[self.case.ending])
        return None if kind == "hang" else Response(500 if kind == "fail" else 200)


def observe(tool: Tool, case: Case, folder: Path, flags: list[str], vus_max: int) -> Facts:
    witness = Witness(case)
    with RecordingServer(witness.respond) as server:
        words = [*RUN, "-e", f"U={server.url}", *flags, *case.flags, "crowd.js"]
        ending = tool.call(words, folder, folder, case.environment, LIMIT_SECONDS, witness.on_start)
        server.wait_until_idle()
    return facts_of(case, witness.log, ending.code, vus_max)


def examine(tools: Tools, table: IntendedDifferences, case: Case, gate: str | None, folder: Path) -> CaseResult:
    shutil.copy(HOME / "files/crowd.js", folder)
    (folder / "case.js").write_text(case.module, encoding="utf-8")
    needs = tools.k6.call(["inspect", "--execution-requirements", "crowd.js"], folder, folder, {}, LIMIT_SECONDS)
    if needs.code != 0:
        raise CannotCompare(f"k6 cannot run case {case.seed}: {needs.stderr}")
    vus_max = json.loads(needs.stdout)["maxVUs"]

    setups: dict[str, list[str]] = {"one machine": []}
    if gate:
        setups["two workers"] = ["--gate", gate, "--api-token", GATE_TOKEN, *case.flags_for_cluster]
    ours = {setup: observe(tools.ours, case, folder, flags, vus_max) for setup, flags in setups.items()}

    return compare(case, table, ours, lambda flags: observe(tools.k6, case, folder, flags, vus_max))


def compare(
    case: Case, table: IntendedDifferences, ours: dict[str, Facts], run_k6: Callable[[list[str]], Facts]
) -> CaseResult:
    """Compares the facts of each setup. Some facts vary between runs of k6, so each must match one of several runs."""
    first = run_k6([])
    found = {setup: differences(first, facts, lambda _: case.module) for setup, facts in ours.items()}
    result = CaseResult()
    result.counts["facts"] = sum(len(first | facts) for facts in ours.values())
    result.counts["cases repeated"] = int(any(found.values()))

    for turn in range(MOST_K6_RUNS - 1):
        if not any(found.values()):
            break

        # A VU that k6 has interrupted after an `await` loses iterations in its next scenario.
        is_without_await = turn % 2 == 1
        again = run_k6(["-e", "NO_AWAIT=1"] if is_without_await else [])
        result.counts["further runs"] += 1

        for setup, before in found.items():
            found[setup] = [fact for fact in before if again.get(fact.place) != ours[setup].get(fact.place)]
            matched = len(before) - len(found[setup])
            result.counts["matched later"] += matched
            if is_without_await:
                result.counts["matched without await"] += matched

    for setup, remaining in found.items():
        if unexplained := table.unexplained(remaining):
            result.problems += [f"on {setup} ({case.ending})", *map(str, unexplained[:3])]
    return result


@contextmanager
def gate_for(tool: Tool) -> Iterator[str | None]:
    """Starts a cluster, unless k6 is compared with itself."""
    if len(tool.command) == 1:
        yield None
    else:
        with TemporaryDirectory() as folder, cluster(tool.command[0], Path(folder)) as nodes:
            yield nodes.gate


def run(tools: Tools, seeds: Sequence[int], at_once: int, *, shows_cases: bool) -> bool:
    table = IntendedDifferences("k6 crowds")
    campaign = Campaign()

    with ExitStack() as stack:
        gates = Pool(stack.enter_context(gate_for(tools.ours)) for _ in seeds[:at_once])

        def examine_seed(seed: int, folder: Path) -> CaseResult:
            case = case_of(seed)
            if shows_cases:
                print(f"// case {seed}\n{case.module}environment: {case.environment}, flags: {case.flags}\n")
            with gates.borrow() as gate:
                return examine(tools, table, case, gate, folder)

        campaign.run(seeds, examine_seed, at_once)

    table.report()
    return campaign.finish(CAPTIONS)
