"""Thresholds on values that Prometheus or VictoriaMetrics has collected."""

import signal
from dataclasses import dataclass
from pathlib import Path

from ..reports import Json
from .runs import FAILED, INCONCLUSIVE, PASSED, run_test
from .targets import Fate, Target, start_collector

QUEUE = "waiting < 100"
CPU = "server_cpu.avg < 70%"


@dataclass(frozen=True)
class Case:
    interval: int
    seconds: int
    # One for each target. All of them get load.
    fates: tuple[Fate, ...]
    # The allowed results of each threshold.
    expected: dict[str, set[str]]
    # The path of a second job, which shares the first target's `instance`.
    second_job: str = ""
    program: str = "prometheus"

    def problems(self, hyperscale: str, folder: Path) -> list[str]:
        targets = [Target(fate) for fate in self.fates]
        jobs = [self.job(f"app{number}", target, "/metrics") for number, target in enumerate(targets)]
        if self.second_job:
            jobs.append(self.job("second", targets[0], self.second_job))

        collector, url = start_collector(folder, self.program, jobs)
        prometheus = {"url": url, "select": '{env="test"}', "queries": {"waiting": "sum(orders_waiting)"}}
        steps = [{"get": f"http://{target.address}/"} for target in targets]
        workflow = {"load": {"rate": "2/s", "duration": f"{self.seconds}s"}, "steps": steps}
        try:
            run = run_test(hyperscale, folder, {"prometheus": prometheus}, {"main": workflow}, list(self.expected))
        finally:
            collector.stop(signal.SIGKILL)
            for target in targets:
                target.shutdown()

        problems = run.unexpected_results(self.expected)
        if abs(run.summary["duration_ms"] / 1000 - self.seconds) > 1.5:
            problems.append(f"the wait for the last samples counts as load: {run.summary['duration_ms']} ms")
        return problems

    def job(self, name: str, target: Target, path: str) -> Json:
        configs = [{"targets": [target.address], "labels": {"env": "test"}}]
        interval = f"{self.interval}s"
        return {"job_name": name, "scrape_interval": interval, "metrics_path": path, "static_configs": configs}


def cases_of(program: str, interval: int, seconds: int) -> dict[str, Case]:
    def case(fates: list[Fate], queue: str, cpu: str) -> Case:
        return Case(interval, seconds, tuple(fates), {QUEUE: {queue}, CPU: {cpu}}, program=program)

    early, late = seconds / 5, seconds - 2
    cases = {
        "healthy": case([Fate(), Fate()], PASSED, PASSED),
        "full": case([Fate(full_from=0)], FAILED, FAILED),
        "peak": case([Fate(full_from=late)], FAILED, PASSED),
        "down": case([Fate(early + 1, down_from=early)], INCONCLUSIVE, INCONCLUSIVE),
        "one-down": case([Fate(), Fate(early + 1, down_from=early)], INCONCLUSIVE, INCONCLUSIVE),
        "one-silent": case([Fate(), Fate(silent_from=early)], INCONCLUSIVE, PASSED),
    }
    return {f"{program}-{interval}s-{name}": case for name, case in cases.items()}


CASES = {
    **cases_of("prometheus", 60, 130),
    **cases_of("prometheus", 15, 60),
    **cases_of("victoria-metrics", 5, 30),
    "short-full": Case(60, 25, (Fate(full_from=2),), {QUEUE: {FAILED}, CPU: {INCONCLUSIVE}}),
    "short-healthy": Case(60, 25, (Fate(),), {QUEUE: {INCONCLUSIVE}}),
    "quick-healthy": Case(1, 8, (Fate(),), {QUEUE: {PASSED}, CPU: {PASSED}}),
    "host-at-one-address": Case(5, 25, (Fate(full_from=0),), {CPU: {FAILED}}, "/host"),
    "scraped-twice": Case(5, 25, (Fate(full_from=0),), {"server_cpu_cores.max < 1.2": {PASSED}}, "/metrics"),
}
