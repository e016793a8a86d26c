"""Runs generated tests with faults against a real server, and compares each report with the server's data.

Cases run in groups, each case through its own proxy. The server restarts during every second group.
"""

import argparse
import json
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from ..campaign import Campaign, CaseResult, case_folder, run_example
from ..daemons import Server
from ..options import add_at_once, add_cases, add_hyperscale
from ..reports import Report, Runner
from . import broker_cases, broker_examples, programs, redis_examples, sql_examples, store_cases
from .case import Case, Examples
from .outage import Outage
from .proxy import Fault


@dataclass(frozen=True)
class Kind:
    start: Callable[[Runner], Server]
    generate: Callable[[Any, int, Random], Case]  # It takes the server that `start` returns, and a seed.
    examples: Examples


KINDS = {
    "postgresql": Kind(programs.PostgreSql, store_cases.SqlCase, sql_examples.examples),
    "pgbouncer": Kind(programs.PgBouncer, store_cases.SqlCase, sql_examples.examples),
    "mariadb": Kind(programs.MariaDb, store_cases.SqlCase, sql_examples.examples),
    "mysql": Kind(programs.MySql, store_cases.SqlCase, sql_examples.examples),
    "redis": Kind(programs.Redis, store_cases.RedisCase, redis_examples.examples),
    "cluster": Kind(programs.RedisCluster, store_cases.RedisCase, redis_examples.examples),
    "mosquitto": Kind(programs.Mosquitto, broker_cases.MqttCase, broker_examples.examples),
    "nats": Kind(programs.Nats, broker_cases.NatsCase, broker_examples.examples),
    "rabbitmq": Kind(programs.RabbitMq, broker_cases.AmqpCase, broker_examples.examples),
    "kafka": Kind(programs.Kafka, broker_cases.KafkaCase, broker_examples.examples),
}
TIMEOUT = 0.6


class Trial:
    """A running case with its proxy. The order of the random draws defines the case of a seed."""

    def __init__(self, server: Server, kind: Kind, seed: int, outage: Outage | None) -> None:
        draw = Random(seed)
        self.seed = seed
        self.case = kind.generate(server, seed, draw)
        self.is_calm = not outage and draw.random() < 0.25
        self.proxy = self.case.proxy_class(server.ports, delay=TIMEOUT * 1.3, spell=server.spell)

        self.test = self.case.test(self.proxy.address, outage)
        # On a busy machine, a short timeout is a fault of its own.
        self.test["defaults"] = {"timeout": "60s" if self.is_calm else f"{TIMEOUT}s"}
        if not self.is_calm and not outage and self.case.can_be_cut and draw.random() < 0.3:
            for workflow in self.test["workflows"].values():
                workflow["load"]["max_duration"] = f"{draw.randint(50, 900)}ms"
                workflow["graceful_stop"] = "1ms"

        if not self.is_calm:
            faults = [Fault.drawn(draw, self.case.chunks) for _ in range(draw.randint(1, 8))]
            self.proxy.faults = {fault.chunk: fault for fault in faults}
            self.proxy.draw = Random(seed)

        self.wait_for_report = server.runner.start(self.test, "--cores", str(draw.randint(1, 2)))

    def finish(self) -> Report:
        try:
            return self.wait_for_report()
        finally:
            self.proxy.close()
            self.case.close()

    def evaluate(self, report: Report, folder: Path) -> CaseResult:
        steps = "".join(f"{name}: {step}\n" for name, step in report.steps.items())
        (folder / "report.txt").write_text(steps + report.output, encoding="utf-8")

        problems = self.case.differences(report, self.is_calm)
        if problems:
            problems.append(f"applied faults: {self.proxy.applied}")

        counts = Counter(self.case.counts(report))
        counts.update(faults=len(self.proxy.applied), ok=report.ok, failed=report.failed)
        return CaseResult(problems, counts)


def disturb_until_done(server: Server, runs: Sequence[Future[Report]], outage: Outage | None, draw: Random) -> None:
    """With an outage, restarts the server as soon as a few VUs wait for that."""
    awaited_vus = draw.randint(1, 3)
    while running := sum(not run.done() for run in runs):
        if not outage or outage.has_begun:
            server.disturb(draw)
        elif outage.waiting_vus >= min(awaited_vus, running):
            outage.has_begun = True
            server.restart()
            outage.is_over.set()
        else:
            time.sleep(0.005)


def run_group(campaign: Campaign, server: Server, kind: Kind, seeds: Sequence[int], *, restarts: bool) -> None:
    """The cases of a group share a restart, and the server's data is read only after all of them have ended."""
    outage = Outage() if restarts else None
    trials = [Trial(server, kind, seed, outage) for seed in seeds]
    with ThreadPoolExecutor(len(trials)) as pool:
        runs = [pool.submit(trial.finish) for trial in trials]
        disturb_until_done(server, runs, outage, Random(seeds[0]))
    if outage:
        outage.close()
        campaign.counts["restarts"] += outage.has_begun

    for trial, run in zip(trials, runs, strict=True):
        folder = case_folder(trial.seed)
        (folder / "test.yaml").write_text(json.dumps(trial.test, indent=1))
        error = run.exception()
        result = CaseResult([repr(error)]) if error else trial.evaluate(run.result(), folder)
        campaign.record(trial.seed, result, folder)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", choices=KINDS)
    add_hyperscale(parser)
    add_cases(parser, "1..11")
    add_at_once(parser, 5)
    parser.add_argument("--examples", nargs="?", const="", metavar="PART_OF_NAME", help="Also run the fixed cases")
    parser.add_argument("--expect-examples", type=int, metavar="N", help="Fail unless exactly N fixed cases pass")
    parser.add_argument(
        "--expect-faults", action="store_true", help="Fail unless a fault was applied and a call has succeeded"
    )


def run(options: argparse.Namespace) -> bool:
    kind = KINDS[options.server]
    campaign = Campaign()

    with tempfile.TemporaryDirectory() as directory:
        server = kind.start(Runner(options.hyperscale, Path(directory)))
        try:
            for number, start in enumerate(range(0, len(options.cases), options.at_once)):
                seeds = options.cases[start : start + options.at_once]
                run_group(campaign, server, kind, seeds, restarts=number % 2 == 1)

            for example in kind.examples.by_server[options.server]:
                if options.examples is not None and options.examples in example.__name__:
                    campaign.record(example.__name__, run_example(example, server))
        finally:
            server.stop()

    if options.expect_faults:
        campaign.require(campaign.counts["faults"] > 0, "no fault was applied")
        campaign.require(campaign.counts["ok"] > 0, "no call has succeeded")
    if options.expect_examples is not None:
        passed = campaign.counts["examples"]
        campaign.require(passed == options.expect_examples, f"{passed} examples pass, not {options.expect_examples}")
    return campaign.finish()
