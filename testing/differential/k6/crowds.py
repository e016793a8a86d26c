"""The command `crowds`."""

import json
import os
import shutil
import signal
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from queue import SimpleQueue
from tempfile import TemporaryDirectory

from .cluster import cluster
from .crowd_cases import HELD, Case, case_of
from .crowd_facts import Report, facts_of
from .differences import Difference, Table, differences
from .facts import Facts
from .folder import MOST_K6_RUNS
from .server import Request, Response, serving
from .tools import HOME, RUN, CannotJudge, Tool, Tools

LIMIT_SECONDS = 4 * HELD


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

    def answer(self, request: Request) -> Response | None:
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
    with serving(witness.answer) as server:
        words = [*RUN, "-e", f"U=http://127.0.0.1:{server.port}", *flags, *case.flags, "crowd.js"]
        ending = tool.call(words, folder, folder, case.environment, LIMIT_SECONDS, witness.on_start)
        server.take()
    return facts_of(case, witness.log, ending.code, vus_max)


def examine(tools: Tools, case: Case, gate: str | None) -> dict[str, list[Difference]]:
    """The differences from k6, by the place where Hyperscale ran."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        shutil.copy(HOME / "files/crowd.js", folder)
        (folder / "case.js").write_text(case.module, encoding="utf-8")
        needs = tools.k6.call(["inspect", "--execution-requirements", "crowd.js"], folder, folder, {}, LIMIT_SECONDS)
        if needs.code != 0:
            raise CannotJudge(f"k6 cannot run case {case.seed}: {needs.stderr}")
        vus_max = json.loads(needs.stdout)["maxVUs"]
        places: dict[str, list[str]] = {"one machine": []}
        if gate:
            places["two workers"] = ["--gate", gate, *case.flags_for_cluster]
        k6 = observe(tools.k6, case, folder, [], vus_max)
        ours = {place: observe(tools.ours, case, folder, flags, vus_max) for place, flags in places.items()}
        found = {place: differences(k6, facts, lambda _: case.module) for place, facts in ours.items()}
        # Some facts vary between runs of k6. Ours must be what one of them gives.
        for turn in range(MOST_K6_RUNS - 1):
            if not any(found.values()):
                break
            # A VU that k6 has interrupted after an `await` loses iterations in its next scenario.
            again = observe(tools.k6, case, folder, ["-e", "NO_AWAIT=1"] * (turn % 2), vus_max)
            for place, each in found.items():
                found[place] = [it for it in each if again.get(it.place) != ours[place].get(it.place)]
    return found


def run(tools: Tools, seeds: range, at_once: int, *, shows_cases: bool) -> bool:
    table, equal = Table("crowds"), 0
    gates: SimpleQueue[str | None] = SimpleQueue()

    def with_gate(case: Case) -> dict[str, list[Difference]]:
        gate = gates.get()
        try:
            return examine(tools, case, gate)
        finally:
            gates.put(gate)

    with ExitStack() as stack:
        for _ in range(min(at_once, len(seeds))):
            folder = Path(stack.enter_context(TemporaryDirectory()))
            # If k6 is compared with itself, there is no cluster.
            is_k6 = len(tools.ours.command) == 1
            gates.put(None if is_k6 else stack.enter_context(cluster(tools.ours.command[0], folder)))
        cases = [case_of(seed) for seed in seeds]
        pool = ThreadPoolExecutor(at_once)
        stack.callback(pool.shutdown, cancel_futures=True)
        for case, places in zip(cases, pool.map(with_gate, cases), strict=True):
            found = {place: rest for place, each in places.items() if (rest := table.unexplained(each))}
            equal += not found
            for place, rest in found.items():
                print(f"case {case.seed} ({case.ending}), on {place}", *rest[:3], sep="\n", flush=True)
            if shows_cases:
                print(case.module, f"environment: {case.environment}, flags: {case.flags}\n", sep="")
    table.report(with_unused=False)
    print(f"{equal} of {len(seeds)} cases are equal")
    return equal == len(seeds)
