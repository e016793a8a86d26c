"""Compares what real servers see of the connections of k6, Locust, and Hyperscale.

Each case runs as a k6 script and as a YAML test, and some also as a locustfile. A packet capture shows how many
connections each tool opens, which requests they carry, and how they end.
"""

import argparse
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from operator import call
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import REPOSITORY, add_at_once, add_hyperscale, add_program, parse_seeds, select_names
from .case import Case, Setup
from .clients import Client, Programs, Run, run_client
from .comparison import Comparison
from .examples import EXAMPLES
from .generator import generate
from .guarantees import broken_guarantees
from .network import enter_namespace
from .servers import Servers

DEFAULT_SEEDS = range(22)


@dataclass(frozen=True)
class Examiner:
    cases: dict[str, Case]
    programs: Programs
    servers: Servers
    is_self_check: bool

    def examine(self, name: str, folder: Path) -> CaseResult:
        case = self.cases[name]
        (folder / "case.txt").write_text(f"{case}\n")

        # The tools run side by side, so that a busy machine slows all of them alike.
        clients = self.clients_for(case)
        with ExitStack() as servers, ThreadPoolExecutor(len(clients)) as pool:
            # A server that is starting needs a core, so no tool runs until all servers are up.
            starts = [self.prepare(case, folder, client, servers) for client in clients]
            runs = dict(zip(clients, pool.map(call, starts), strict=True))

        result = CaseResult()
        result.counts[f"cases with {case.setup.value}"] += 1
        for client, run in runs.items():
            result.counts["connections"] += len(run.connections)
            result.counts["requests"] += len(run.requests)
            if problems := find_problems(case, client, runs):
                result.add_problem(f"failures of {client.value}", "\n".join([f"{client.value}:", *problems]))

        if result.problems:
            result.problems.insert(0, str(case))
        return result

    def clients_for(self, case: Case) -> list[Client]:
        clients = [Client.K6, Client.SCRIPT]
        if not self.is_self_check:
            clients += [Client.YAML, Client.URL] if case.runs_as_url else [Client.YAML]
        if case.locust_user:
            clients += [Client.LOCUST, Client.LOCUSTFILE]
        return clients

    def prepare(self, case: Case, case_folder: Path, client: Client, servers: ExitStack) -> Callable[[], Run]:
        folder = case_folder / client.name.lower()
        folder.mkdir()
        target = servers.enter_context(self.servers.serve(case, folder))
        tool = client.reference if self.is_self_check else client
        return partial(run_client, self.programs, tool, case, target, folder)


def find_problems(case: Case, client: Client, runs: dict[Client, Run]) -> list[str]:
    run = runs[client]
    reference = runs[client.reference]
    if not run.requests:
        return [f"  no request has arrived, and the exit code is {run.exit_code}"]

    if run is reference:
        is_unexpected = case.must_pass is not None and case.must_pass != (run.exit_code == 0)
        return [f"  the exit code is {run.exit_code}, so the case shows nothing"] if is_unexpected else []

    differences = Comparison(case, reference, run).differences() if reference.requests else []
    return [*map(str, differences), *(f"  {fault}" for fault in broken_guarantees(case, run))]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--k6", "k6")
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    parser.add_argument(
        "--cases",
        type=parse_seeds,
        default=[],
        metavar="SEEDS",
        help=f"Seeds and ranges, such as 7,20..30. Default without --examples: 0..{DEFAULT_SEEDS.stop}",
    )
    parser.add_argument(
        "--examples",
        type=lambda patterns: select_names(patterns, EXAMPLES),
        nargs="?",
        const="*",
        default=[],
        metavar="NAMES",
        help=f"Run all fixed cases, or those with these names, in which * matches anything: {', '.join(EXAMPLES)}",
    )
    parser.add_argument("--self-check", action="store_true", help="Run k6 and Locust in place of Hyperscale")
    add_at_once(parser, 4)


def run(options: argparse.Namespace) -> bool:
    seeds = options.cases if options.cases or options.examples else DEFAULT_SEEDS
    cases = {name: EXAMPLES[name] for name in options.examples} | {str(seed): generate(seed) for seed in seeds}
    programs = Programs(options.hyperscale, options.k6, options.python)
    enter_namespace()

    campaign = Campaign()
    with ExitStack() as until_end:
        servers = Servers(Path(until_end.enter_context(tempfile.TemporaryDirectory())), until_end)
        if any(case.setup is Setup.TOMCAT for case in cases.values()):
            servers.start_tomcat()

        examiner = Examiner(cases, programs, servers, options.self_check)
        # Beside other cases, a tool would drop arrivals, and 150 workers of Apache would answer too late.
        alone = [name for name, case in cases.items() if case.has_arrival_rate or case.setup is Setup.APACHE]
        campaign.run([name for name in cases if name not in alone], examiner.examine, options.at_once, stagger=1)
        campaign.run(alone, examiner.examine, at_once=1)
    return campaign.finish()
