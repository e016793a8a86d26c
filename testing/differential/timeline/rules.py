"""Compares each figure about load and time with the target's log. The manual allows an error of one window."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from .case import ELECTION_SECONDS, Action, Case, Load, Workflow
from .clock import Clock
from .target import LIFECYCLE, Entry
from .trial import Observation

WINDOW_SECONDS = 1.0
# A killed worker has not reported its current window, and the previous one may still be on its way.
UNREPORTED_SECONDS = 2 * WINDOW_SECONDS


@dataclass(frozen=True)
class Range:
    low: float
    high: float

    @staticmethod
    def around(value: float, tolerance: float = WINDOW_SECONDS) -> "Range":
        return Range(value - tolerance, value + tolerance)

    def problems(self, subject: str, reported: float) -> Iterator[str]:
        if not self.low <= reported <= self.high:
            yield f"{subject} is reported as {reported:g}, but the log shows {self.low:.2f} to {self.high:.2f}"


class Comparison:
    def __init__(self, case: Case, seen: Observation) -> None:
        self.case = case
        self.seen = seen
        self.clock = Clock.of(case, seen)
        self.load = [entry for entry in seen.log if entry.workflow not in LIFECYCLE]

    def problems_by_subject(self) -> dict[str, list[str]]:
        workflows = self.case.workflows
        return {
            "times": list(self.time_problems()),
            "sent": [problem for workflow in workflows for problem in self.sent_problems(workflow)],
            "in flight": list(self.in_flight_problems()),
            "during": list(self.during_problems()),
            "account": [problem for workflow in workflows for problem in self.account_problems(workflow)],
            "gaps": [problem for workflow in workflows for problem in self.gap_problems(workflow)],
        }

    def time_problems(self) -> Iterator[str]:
        summary = self.seen.summary
        started = self.clock.started_at - self.seen.job_started_at
        yield from Range.around(started).problems("the start of the load", summary["load_started_ms"] / 1000)
        yield from Range.around(self.clock.paused_seconds).problems("the pause", summary.get("paused_ms", 0) / 1000)

        seconds = summary["duration_ms"] / 1000
        last_end = max(self.as_started(workflow).end for workflow in self.case.workflows)
        last_response = max(self.clock.test_time(entry.answered_at) for entry in self.load)
        yield from Range.around(max(last_end, last_response)).problems("the duration", seconds)

        (requests,) = (row for row in summary["metrics"] if row["name"] == "requests" and not row.get("tags"))
        in_rate = round(requests["values"]["rate"] * seconds)
        yield from self.count(self.load, lambda _entry, _margin: True).problems("throughput times duration", in_rate)

    def sent_problems(self, workflow: Workflow) -> Iterator[str]:
        """Compares the requests that were sent up to the end of each window."""
        entries = self.seen.entries_of(workflow.name)
        sent_by_end: Counter[float] = Counter()
        for row in self.seen.series:
            sent_by_end[self.window_end(row)] += int(row["sent"]) if row["step"] == f"{workflow.name}/send" else 0

        sent = 0
        for end in sorted(sent_by_end):
            sent += sent_by_end[end]
            logged = self.count(entries, arrives_before(end))
            yield from logged.problems(f"{workflow.name}: sent until {end - self.seen.job_started_at:.0f} s", sent)
        yield from self.count(entries, lambda _entry, _margin: True).problems(f"{workflow.name}: sent", sent)

    def in_flight_problems(self) -> Iterator[str]:
        in_flight = {self.window_end(row): int(row["in_flight"]) for row in self.seen.series if row["in_flight"]}
        for end, reported in in_flight.items():
            logged = self.count(self.seen.log, is_open_at(end))
            yield from logged.problems(f"in flight at {end - self.seen.job_started_at:.0f} s", reported)

    def during_problems(self) -> Iterator[str]:
        for count, threshold in zip(self.case.counts, self.seen.summary["thresholds"], strict=True):
            entries = self.seen.entries_of(count.workflow)
            entries = [entry for entry in entries if entry.has_failed or count.metric == "requests"]
            logged = self.count(entries, self.arrives_during(count.start, count.end))
            yield from logged.problems(str(count), threshold["value"] or 0)

    def account_problems(self, workflow: Workflow) -> Iterator[str]:
        (account,) = (row for row in self.seen.summary["account"] if row["workflow"] == workflow.name)
        missing = {row["cause"]: row["amount"] for row in account["causes"]}
        wanted = account["planned"] - missing.pop("scaled_down", 0)
        yield from self.wanted_load(workflow).problems(f"{workflow.name}: the planned load", wanted)

        if "unexplained" in missing:
            yield f"{workflow.name}: load is missing without a cause"
        if workflow.load != Load.LOOPING:
            entries = self.seen.entries_of(workflow.name)
            started = account["done"] + account["cut"]
            yield from self.count(entries, lambda _entry, _margin: True).problems(f"{workflow.name}: done", started)
            if len(entries) > wanted + 1:
                yield f"{workflow.name}: the target received {len(entries)} requests, but {wanted:g} were planned"

    def gap_problems(self, workflow: Workflow) -> Iterator[str]:
        """Gaps are compared in test time, because one that touches a pause may begin or end on either side of it."""
        gaps = [gap for gap in self.seen.summary["gaps"] if gap["workflow"] == workflow.name]
        hole = self.hole(workflow)
        if not gaps:
            if hole and hole.high - hole.low > WINDOW_SECONDS:
                yield f"{workflow.name}: no gap is reported from {hole.low:.2f} to {hole.high:.2f} s"
            return
        if not hole:
            yield f"{workflow.name}: no worker of it was lost, but the report has gaps: {gaps}"
            return

        def test_time(job_ms: int) -> float:
            return self.clock.test_time(self.seen.job_started_at + job_ms / 1000)

        start = test_time(min(gap["from_ms"] for gap in gaps))
        end = test_time(max(gap["to_ms"] for gap in gaps))
        yield from Range.around(hole.low).problems(f"{workflow.name}: the start of the gap", start)
        yield from Range.around(hole.high).problems(f"{workflow.name}: the end of the gap", end)

    def hole(self, workflow: Workflow) -> Range | None:
        """The test time from the victim's last request of a workflow to the first request of its successor."""
        fault = self.seen.actions.get(Action.KILL_WORKER) or self.seen.actions.get(Action.DRAIN_WORKER)
        if not fault:
            return None

        # A workflow that had not started may have been meant for the victim.
        entries = self.seen.entries_of(workflow.name)
        own = [entry for entry in entries if entry.worker == self.seen.victim]
        senders = {entry.worker for entry in entries if entry.at < fault.began_at} - {None}
        if senders and not own:
            return None

        stopped_at = fault.began_at
        if Action.DRAIN_WORKER in self.seen.actions:
            # A looping VU is busy until its response arrives, but a rate only needs its requests to start.
            times = (entry.answered_at if workflow.load == Load.LOOPING else entry.at for entry in own)
            stopped_at = max([stopped_at, *times])

        # A successor on a worker that already runs the workflow is known by the numbers of its VUs.
        vus = {entry.vu for entry in own}
        others = [entry for entry in entries if entry.worker not in (self.seen.victim, None)]
        successors = (entry.at for entry in others if entry.worker not in senders or entry.vu in vus)
        resumed = min(map(self.clock.test_time, successors), default=math.inf)

        workflow = self.as_started(workflow)
        start = min(max(self.clock.test_time(stopped_at), workflow.start), workflow.end)
        return Range(start, min(max(start, resumed), workflow.end))

    def as_started(self, workflow: Workflow) -> Workflow:
        """A workflow that lacks a leader or cores starts late, and then sends all of its load."""
        last = max((self.clock.test_time(entry.at) for entry in self.seen.entries_of(workflow.name)), default=0)
        return replace(workflow, start=max(workflow.start, last - workflow.seconds))

    def wanted_load(self, workflow: Workflow) -> Range:
        """The planned load, if the scaling took effect as early or as late as is possible."""
        unscaled = workflow.planned_until(workflow.end)
        scaling = self.seen.actions.get(Action.SCALE)
        if not scaling or workflow != self.case.scaled:
            return Range.around(unscaled, 1)

        workflow = self.as_started(workflow)
        delay = WINDOW_SECONDS + ELECTION_SECONDS * self.case.has(Action.KILL_LEADER)
        times = (self.clock.test_time(scaling.began_at), self.clock.test_time(scaling.ended_at) + delay)
        amounts = [unscaled + (self.case.scale - 1) * (unscaled - workflow.planned_until(at)) for at in times]
        # Each worker rounds its share, before and after the scaling.
        return Range(min(amounts) - 4, max(amounts) + 4)

    def count(self, entries: Sequence[Entry], matches: Callable[[Entry, float], bool]) -> Range:
        """Counts the entries that match even with a window less, and those that match with a window more."""
        certain = sum(matches(entry, -WINDOW_SECONDS) and not self.may_be_unreported(entry) for entry in entries)
        return Range(certain, sum(matches(entry, WINDOW_SECONDS) for entry in entries))

    def may_be_unreported(self, entry: Entry) -> bool:
        """A killed worker takes along what it has not reported, which is more if it had no leader or no gate."""
        killed = self.seen.actions.get(Action.KILL_WORKER)
        if not killed or entry.worker not in (self.seen.victim, None):
            return False

        outages = [self.seen.actions.get(action) for action in (Action.KILL_LEADER, Action.KILL_OWNER)]
        since = min(performed.began_at for performed in [killed, *outages] if performed)
        return entry.answered_at > since - UNREPORTED_SECONDS

    def arrives_during(self, start: float, end: float) -> Callable[[Entry, float], bool]:
        return lambda entry, margin: start - margin <= self.clock.test_time(entry.at) < end + margin

    def window_end(self, row: dict[str, str]) -> float:
        return self.seen.job_started_at + (int(row["at_ms"]) + int(row["length_ms"])) / 1000


def arrives_before(end: float) -> Callable[[Entry, float], bool]:
    return lambda entry, margin: entry.at < end + margin


def is_open_at(at: float) -> Callable[[Entry, float], bool]:
    return lambda entry, margin: entry.at < at + margin and entry.answered_at > at - margin
