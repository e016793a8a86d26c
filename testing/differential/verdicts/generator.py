"""Makes a case from a seed. A change to this file changes the case of each seed."""

import math
from dataclasses import replace
from random import Random

from .case import Case, CheckKind, Fault, Json, Latencies, Misbehavior, Scope, Step, Threshold, Workflow, ms

# Requests per second of a whole case, at its peak.
RATE_MAX = 60
CHECKS: tuple[CheckKind, ...] = ("status", "body", "latency")
MISBEHAVIORS: dict[Misbehavior, int] = {
    "hang": 6,
    "hang_after_headers": 2,
    "reset": 2,
    "truncate": 2,
    "slow": 3,
    "error": 4,
}
METRICS = {
    "latency": 5,
    "service_time": 1,
    "first_byte": 2,
    "iteration_duration": 2,
    "failed": 6,
    "checks": 3,
    "requests": 2,
}


def generate(seed: int) -> Case:
    return Generator(seed).case()


class Generator:
    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = Random(seed)
        self.is_healthy = self.chance(0.2)
        self.duration = self.random.choice([3, 4, 4, 5])
        self.latencies = Latencies(
            median=self.random.choice([0.002, 0.02, 0.08, 0.2] if self.is_healthy else [0.002, 0.01, 0.03, 0.08]),
            sigma=self.random.choice([0.1, 0.5, 0.9]),
            tail_share=self.random.choice([0, 0.02, 0.05] if self.is_healthy else [0, 0, 0, 0.02]),
        )

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def case(self) -> Case:
        names = ["shop", "api"] if self.chance(0.3) else ["shop"]
        workflows = tuple(self.workflow(name, RATE_MAX / len(names), is_first=name == names[0]) for name in names)
        steps = [step for workflow in workflows for step in workflow.steps]
        thresholds = tuple(self.threshold(workflows, steps) for _ in range(self.random.choice([1, 1, 2, 3])))
        faults = () if self.is_healthy else tuple(self.fault(steps) for _ in range(self.random.choice([1, 1, 1, 2])))
        return Case(self.seed, workflows, thresholds, self.latencies, faults)

    def step(self, workflow: str, name: str) -> Step:
        return Step(
            workflow,
            name,
            tag=self.random.choice(["read", "write"]),
            timeout=self.random.choice([2, 10, 60] if self.is_healthy else [1, 1, 2, 10, 60]),
            retries=self.random.choice([0, 0, 0, 1, 3]),
            backoff=self.random.choice([0.05, 0.3, 1, 2]),
            checks=tuple(kind for kind in CHECKS if self.chance(0.3)),
            pause_after=self.random.choice([0, 0, 0.1, 0.3]),
        )

    def workflow(self, name: str, request_rate: float, *, is_first: bool) -> Workflow:
        steps = [self.step(name, step) for step in ["list", "item", "pay"][: self.random.randint(1, 3)]]
        # Retries are load too, but rarely all at once.
        tries = sum(2 if step.retries else 1 for step in steps)
        peak = max(5, int(request_rate / tries * self.random.uniform(0.5, 1)))
        shape = self.random.choice(["rate", "rate", "ramp", "spike", "vus", "ramping_vus", "per_vu", "total"])
        end: float = self.duration
        if shape in ("rate", "ramp", "spike"):
            load, lowest_rate = self.arrivals(shape, peak, is_first=is_first)
        else:
            # The pause limits the rate of a VU.
            steps[-1] = replace(steps[-1], pause_after=self.random.choice([0.2, 0.4]))
            period = sum(step.pause_after + self.latencies.median for step in steps)
            load, lowest_vus = self.vus(shape, max(2, int(peak * period)), round(self.duration / period))
            lowest_rate = lowest_vus / period
            if shape in ("per_vu", "total"):
                end = 20 if self.is_healthy else 5
                load["max_duration"] = ms(end)
        graceful_stop = self.random.choice([0, 0, 0, 1, 30] if self.is_healthy else [0, 0, 0, 0.5, 1, 2, 3])
        return Workflow(name, load, tuple(steps), graceful_stop, end + graceful_stop, lowest_rate)

    def arrivals(self, shape: str, peak: int, *, is_first: bool) -> tuple[Json, float]:
        """Returns the load and its lowest rate."""
        # The first request marks the start of the test in the log, so the first workflow cannot begin slowly.
        low = max(5, peak // 4) if is_first or self.chance(0.5) else 0
        load: Json = {"max_vus": 300 if self.is_healthy or self.chance(0.85) else 10}
        if shape == "rate":
            return {**load, "rate": f"{peak}/s", "duration": ms(self.duration)}, peak
        if shape == "ramp":
            start, end = (low, peak) if self.chance(0.7) else (peak, low)
            return {**load, "start_rate": f"{start}/s", "stages": [{"to": f"{end}/s", "over": ms(self.duration)}]}, low
        before = self.random.choice([0.5, 1, self.duration - 2])
        stages = [
            {"hold": ms(before)},
            {"to": f"{peak}/s", "over": "0s"},
            {"hold": "1500ms"},
            {"to": f"{low}/s", "over": "0s"},
            {"hold": ms(self.duration - before - 1.5)},
        ]
        return {**load, "start_rate": f"{low}/s", "stages": stages}, low

    def vus(self, shape: str, vus: int, iterations: int) -> tuple[Json, int]:
        """Returns the load and its lowest number of VUs."""
        if shape == "vus":
            return {"vus": vus, "duration": ms(self.duration)}, vus
        if shape == "per_vu":
            return {"vus": vus, "iterations": iterations}, vus
        if shape == "total":
            return {"vus": vus, "total": vus * iterations}, vus
        low, half = max(1, vus // 3), ms(self.duration / 2)
        stages = [{"to": vus, "over": half}, {"to": self.random.choice([low, vus]), "over": half}]
        return {"start_vus": low, "stages": stages, "graceful_ramp_down": ms(self.random.choice([0, 1]))}, low

    def time_range(self) -> tuple[float, float]:
        start = self.random.randint(0, 2 * self.duration - 4)
        return start / 2, self.random.randint(start + 4, 2 * self.duration) / 2

    def scope(self, metric: str, steps: list[Step]) -> Scope:
        """Returns a scope that selects at least one of the steps."""
        one, other = self.random.choice(steps), self.random.choice(steps)
        scopes = [Scope(), Scope(), Scope(workflow=one.workflow)]
        if metric != "iteration_duration":
            both = tuple(sorted({one.full_name, other.full_name}))
            scopes += [Scope(steps=(one.full_name,)), Scope(steps=both), Scope(tag=one.tag)]
        return replace(self.random.choice(scopes), during=self.time_range() if self.chance(0.35) else None)

    def threshold(self, workflows: tuple[Workflow, ...], steps: list[Step]) -> Threshold:
        checked = [step for step in steps if step.checks]
        metrics = {name: weight for name, weight in METRICS.items() if checked or name != "checks"}
        metric = self.random.choices(list(metrics), list(metrics.values()))[0]
        scope = self.scope(metric, checked if metric == "checks" else steps)
        share = self.random.choice([0.01, 0.01, 0.05, 0.2])
        if metric == "checks":
            kinds = [kind for step in checked if scope.selects(step) for kind in step.checks]
            check = self.random.choice(kinds) if self.chance(0.4) else None
            return Threshold(metric, "share", share, scope, check=check)
        if metric == "failed":
            if self.chance(0.7):
                return Threshold(metric, "share", share, scope)
            return Threshold(metric, "count", self.random.choice([1, 3, 10]), scope)
        if metric == "requests":
            return self.request_count(workflows, scope)
        aggregate = self.random.choice(["med", "avg", "p90", "p95", "p95", "p99", "max"])
        limit = self.random.choice([0.6, 0.8, 1.2])
        if self.is_healthy and (aggregate in ("p95", "p99", "max") or self.latencies.median > 0.02):
            limit += self.latencies.longest
        if metric == "iteration_duration":
            usual = self.latencies.longest / 2 if self.is_healthy else self.latencies.median
            limit += max(sum(step.pause_after + usual for step in it.steps) for it in workflows)
        return Threshold(metric, aggregate, round(limit, 3), scope)

    def request_count(self, workflows: tuple[Workflow, ...], scope: Scope) -> Threshold:
        if self.chance(0.4):
            return Threshold("requests", "count", self.random.choice([1, 5]), scope, status=503)
        start, end = scope.during or (0, self.duration)
        rate = sum(it.lowest_rate for it in workflows for step in it.steps if scope.selects(step))
        part = 0.2 if self.is_healthy else self.random.choice([0.3, 0.9])
        count = max(1, int(rate * (end - start) * part))
        return Threshold("requests", "count", count, scope, is_minimum=True, status=self.random.choice([None, 200]))

    def fault(self, steps: list[Step]) -> Fault:
        kind = self.random.choices(list(MISBEHAVIORS), list(MISBEHAVIORS.values()))[0]
        when = self.random.choice(["always", "since", "since", "range", "load"])
        since, until = self.time_range() if when == "range" else (0, math.inf)
        if when == "since":
            since = self.random.uniform(0.5, self.duration - 1)
        return Fault(
            kind,
            delay=self.random.choice([1.5, 2.5] if kind == "slow" else [0, 0, 0.3, 1.5]),
            since=since,
            until=until,
            above=self.random.choice([6, 12, 20]) if when == "load" else 0,
            step=self.random.choice(steps).full_name if self.chance(0.35) else None,
            every=self.random.choice([1, 2, 3, 10] if when == "always" else [1, 1, 1, 2, 5]),
            is_lasting=self.chance(0.5),
        )
