"""Checks each row of the table by stage."""

import math
from collections.abc import Callable, Sequence
from statistics import fmean

from ..reports import Json
from .case import Effect, Unit, Workflow, ticks
from .claims import Evidence, Judgment, judge, require_latency, require_within
from .log import INTERRUPTED, TIMED_OUT, Entry, percentile
from .target import TIMEOUT_UNSEEN_SECONDS
from .tolerances import EDGE_SECONDS, THROUGHPUT_FRACTION

PERCENTILES = (50, 95, 99)
# If half of the requests are fast and half are slow, a single request at an edge of the row decides the median.
# So a percentile needs more positions of each edge than a count does, which only grows with the window.
PERCENTILE_EDGE_STEPS = 6


class StageRow:
    def __init__(self, evidence: Evidence, row: Json, *, is_last: bool) -> None:
        self.evidence = evidence
        self.case = evidence.case
        self.row = row
        self.is_last = is_last
        self.start: float = row["from_ms"] / 1000
        self.end: float = row["to_ms"] / 1000

    def judgments(self) -> list[Judgment]:
        checks: dict[str, Callable[[], None]] = {
            "stage: load": self.check_load,
            "stage: throughput": self.check_throughput,
            "stage: requests": self.check_requests,
            "stage: errors": self.check_errors,
            "stage: percentiles": self.check_percentiles,
        }
        return [judge(kind, f"the stage from {self.start} to {self.end} s", check) for kind, check in checks.items()]

    def windows(self, edge_steps: int = 1) -> list[tuple[float, float]]:
        """The times that the row may cover in the log. Each edge moves to either side in `edge_steps` steps."""
        shifts = [EDGE_SECONDS * step / edge_steps for step in range(-edge_steps, edge_steps + 1)]
        windows = [(max(0, self.start + early), self.end + late) for early in shifts for late in shifts]
        return [(start, end) for start, end in windows if start < end]

    def selections(self, edge_steps: int = 1) -> list[list[Entry]]:
        """The requests that the row may count. The last row also has those of the graceful stop."""
        log = self.evidence.log
        windows = self.windows(edge_steps)
        every = [log.arrivals(self.case.steps, start, math.inf if self.is_last else end) for start, end in windows]
        return every + [[entry for entry in entries if entry.status != INTERRUPTED] for entries in every]

    def check_load(self) -> None:
        for key, unit in (("vus", Unit.VUS), ("rate", Unit.RATE)):
            workflows = self.case.workflows_in(unit)
            stated = self.row.get(key, {"planned": 0, "actual": 0})

            planned = [sum(flow.mean_load(*window) for flow in workflows) for window in self.windows()]
            require_within(f"the planned {key}", stated["planned"], planned, margin=1)
            actual = [sum(self.actual_load(flow, *window) for flow in workflows) for window in self.windows()]
            if unit == Unit.VUS:
                # VUs that finish an iteration after a fall of the load are no longer a part of it.
                actual = list(map(min, actual, planned))
                # The report counts VUs as missing load while they wait for a target that has stopped responding.
                unstalled = [sum(self.unstalled_vus(flow, *time) for flow in workflows) for time in self.windows()]
                actual += list(map(min, actual, unstalled))
            else:
                # Likewise, it counts the iterations that the end of the test has cut in a hang.
                actual += [sum(self.uninterrupted_rate(flow, *time) for flow in workflows) for time in self.windows()]
            require_within(f"the actual {key}", stated["actual"], actual, THROUGHPUT_FRACTION, margin=1)

    def actual_load(self, workflow: Workflow, start: float, end: float) -> float:
        """A looping VU is always either waiting for a response, or thinking after its last step."""
        log = self.evidence.log
        if workflow.unit == Unit.RATE:
            return len(log.arrivals(workflow.steps[:1], start, end)) / (end - start)

        seconds = 0.0
        for entry in log.arrivals(workflow.steps, 0, end):
            busy_until = entry.ended + (workflow.think_time if entry.step == workflow.steps[-1] else 0)
            seconds += max(0, min(busy_until, end) - max(entry.arrived, start))
        return seconds / (end - start)

    def uninterrupted_rate(self, workflow: Workflow, start: float, end: float) -> float:
        entries = self.evidence.log.arrivals(workflow.steps, start, end)
        interrupted = sum(entry.status == INTERRUPTED for entry in entries)
        return self.actual_load(workflow, start, end) - interrupted / (end - start)

    def unstalled_vus(self, workflow: Workflow, start: float, end: float) -> float:
        hangs = [it for it in self.case.outages if it.effect == Effect.HANG and set(it.steps) & set(workflow.steps)]
        times = ticks(start, end)
        return fmean(0 if any(it.start <= at < it.end for it in hangs) else workflow.load_at(at) for at in times)

    def check_throughput(self) -> None:
        ends = [entry.ended for entry in self.evidence.log.entries if entry.status != INTERRUPTED]
        rates = [sum(start <= ended < end for ended in ends) / (end - start) for start, end in self.windows()]
        margin = len(self.case.steps) / (self.end - self.start)
        require_within("the throughput", self.row["requests_per_second"], rates, THROUGHPUT_FRACTION / 2, margin)

    def check_requests(self) -> None:
        require_within("the number of requests", self.row["requests"], map(len, self.selections()))

    def check_errors(self) -> None:
        # A request that the end of the test has cut just before its timeout looks like one that has timed out.
        end = max(entry.ended for entry in self.evidence.log.entries) - TIMEOUT_UNSEEN_SECONDS
        certain = [[it for it in entries if it.status != TIMED_OUT or it.ended < end] for entries in self.selections()]
        require_within("the number of failures", self.row["failed"], map(count_failures, self.selections() + certain))

    def check_percentiles(self) -> None:
        if not self.row["latency_us"]["count"]:
            return
        noise = self.evidence.noise(self.start - EDGE_SECONDS, math.inf if self.is_last else self.end + EDGE_SECONDS)
        selections = self.selections(PERCENTILE_EDGE_STEPS)
        for percent in PERCENTILES:
            actual = [percentile(entries, percent) for entries in selections]
            require_latency(f"p{percent}", self.row["latency_us"][f"p{percent}"] / 1e6, actual, noise)


def count_failures(entries: Sequence[Entry]) -> int:
    return sum(entry.has_failed for entry in entries)


def judge_stages(evidence: Evidence, stages: Sequence[Json]) -> list[Judgment]:
    rows = [StageRow(evidence, row, is_last=row is stages[-1]) for row in stages]
    return [judgment for row in rows for judgment in row.judgments()]
