"""Computes thresholds from the target's log and the text of the test. It reads neither faults nor results.

The log differs from what a client sees by delays of scheduling. So each time is a range, and each fact is either sure
or only possible. A threshold fails if it does so in the best case, and holds if it does so in the worst.
"""

import math
from collections import defaultdict
from dataclasses import dataclass
from typing import Literal

from .case import CHECKED_LATENCY, TIMES, Case, CheckKind, Scope, Step, Threshold, Workflow
from .target import Try

# Seconds by which a time in the log may differ from that of the client, besides measured stalls of the target.
SLACK = 0.4
# Seconds within which a client that leaves counts as having reached its timeout.
CLOSE = 0.05
# Requests whose end can race with a timeout or a stop. A share or count must fail without them.
SPARE = 2


@dataclass(frozen=True)
class Range:
    low: float
    high: float

    def above(self, limit: float) -> "Fact":
        return Fact(self.low > limit, self.high >= limit)


@dataclass(frozen=True)
class Fact:
    sure: bool
    possible: bool

    def __and__(self, other: "Fact") -> "Fact":
        return Fact(self.sure and other.sure, self.possible and other.possible)

    def __or__(self, other: "Fact") -> "Fact":
        return Fact(self.sure or other.sure, self.possible or other.possible)


YES, MAYBE, NO = Fact(True, True), Fact(False, True), Fact(False, False)


@dataclass(frozen=True)
class Evaluation:
    result: Literal["fails", "holds", "unclear"]
    figures: str


@dataclass(frozen=True)
class Sample:
    """A request, check, or iteration, as one threshold sees it."""

    in_range: Fact
    # The client saw its end. A sample that was cut young may be left out of shares and times.
    is_whole: bool
    # It failed, was slower than the limit, or is of the kind that a count selects.
    hit: Fact
    time: Range = Range(0, 0)


class Request:
    """All tries of one step in one iteration."""

    def __init__(self, workflow: Workflow, step: Step, tries: list[Try], usual: float, stall: float) -> None:
        slack, last = SLACK + stall, tries[-1]
        self.step, self.last = step, last
        self.tries = tries
        self.slack = slack
        self.due, self.end = tries[0].arrival, last.arrival + last.taken
        self.is_open = last.outcome == "unanswered"
        is_overdue = self.is_open and last.taken > min(2 * (usual + slack), step.timeout - CLOSE)
        is_young = self.is_open and not is_overdue
        # An answer just before the stop may not have been read.
        is_read = self.end < workflow.stop - slack
        self.is_whole = is_read and not self.is_open

        # A retry that was cut young leaves the outcome of the try before it.
        self.deciding = tries[-2] if is_young and len(tries) > 1 else last
        self.is_decided = is_read or is_overdue or self.deciding is not last
        self.may_time_out = MAYBE if last.taken > step.timeout - slack else NO
        if is_young and self.deciding is last:
            self.failed = self.incomplete = self.may_time_out
        else:
            self.failed = self.has_outcome("error", "reset", "truncated", "unanswered") | self.may_time_out
            self.incomplete = self.has_outcome("reset", "truncated", "unanswered") | self.may_time_out
        if len(tries) > 1 and not is_read:
            self.failed, self.incomplete = self.failed | MAYBE, self.incomplete | MAYBE

        # The log does not show how long a request waited for a retry that was never sent.
        self.may_wait = self.failed.possible and step.retries > 0
        longest = math.inf if self.may_wait else self.end - self.due + slack
        # A client that waits for the end takes at least as long as the target. One that cuts may close late.
        is_cut = not is_read or (self.is_open and last.taken < step.timeout - CLOSE)
        excess = (slack if is_cut else CLOSE + stall) + max(0, last.taken - step.timeout)
        self.latency = Range(self.end - self.due - excess, longest)
        # The documentation leaves open if these times include earlier tries.
        self.service_time = Range(last.taken - excess, longest)
        silence = last.first_byte if last.first_byte is not None else last.taken if self.is_open else 0
        self.first_byte = Range(silence - excess, longest)

    def has_outcome(self, *outcomes: str) -> Fact:
        if self.deciding.outcome not in outcomes:
            return NO
        return YES if self.is_decided else MAYBE

    def tries_with_status(self, status: int) -> list[Fact]:
        """Tells for each try whether the client has counted it under this status."""
        facts = []
        for attempt in self.tries:
            sent_status = 503 if attempt.outcome == "error" else 200
            if attempt.first_byte is None or sent_status != status:
                facts.append(NO)
                continue

            is_complete = attempt.outcome in ("ok", "error")
            is_read = attempt is not self.last or self.is_whole
            is_in_time = attempt.taken <= self.step.timeout - self.slack
            facts.append(YES if is_complete and is_read and is_in_time else MAYBE)
        return facts

    def fails_check(self, kind: CheckKind) -> Fact:
        if kind == "latency":
            return self.incomplete | Range(self.service_time.low, self.latency.high).above(CHECKED_LATENCY)
        return self.failed


class Oracle:
    def __init__(self, case: Case, log: list[Try], stall: float) -> None:
        self.slack = SLACK + stall
        tries: dict[str, dict[str, list[Try]]] = defaultdict(lambda: defaultdict(list))
        for it in log:
            tries[it.step][it.iteration].append(it)
        self.requests: list[Request] = []
        self.iterations: dict[tuple[str, str], list[Request]] = defaultdict(list)
        self.workflows = {workflow.name: workflow for workflow in case.workflows}
        for workflow in case.workflows:
            for step in workflow.steps:
                usual = max((it.taken for it in log if it.step == step.full_name and it.outcome == "ok"), default=0)
                for iteration, own in tries[step.full_name].items():
                    self.requests.append(Request(workflow, step, own, usual, stall))
                    self.iterations[workflow.name, iteration].append(self.requests[-1])

    def evaluate(self, threshold: Threshold) -> Evaluation:
        return evaluate_samples(self.samples(threshold), threshold)

    def in_range(self, scope: Scope, earliest: float, latest: float) -> Fact:
        if scope.during is None:
            return YES
        start, end = scope.during
        is_sure = (start == 0 or earliest >= start + self.slack) and latest < end - self.slack
        return Fact(is_sure, latest >= start - self.slack and earliest < end + self.slack)

    def samples(self, threshold: Threshold) -> list[Sample]:
        metric, scope = threshold.metric, threshold.scope
        if metric == "iteration_duration":
            return [self.iteration(it, threshold) for it in self.iterations.values() if scope.selects(it[0].step)]
        samples = []
        for it in self.requests:
            if not scope.selects(it.step):
                continue
            in_range = self.in_range(scope, it.due, it.due)
            if metric in TIMES:
                time = {"latency": it.latency, "service_time": it.service_time, "first_byte": it.first_byte}[metric]
                is_whole = it.is_whole and not (metric == "first_byte" and it.incomplete.possible)
                samples.append(Sample(in_range, is_whole, time.above(threshold.limit), time))
            elif metric == "checks":
                kinds = [kind for kind in it.step.checks if threshold.check in (None, kind)]
                samples += [Sample(in_range, it.is_whole, it.fails_check(kind)) for kind in kinds]
            elif threshold.status:
                # A retry may belong to the time of its request or to its own.
                for attempt, hit in zip(it.tries, it.tries_with_status(threshold.status)):
                    samples.append(Sample(self.in_range(scope, it.due, attempt.arrival), it.is_whole, hit))
            else:
                samples.append(Sample(in_range, it.is_whole, it.failed if metric == "failed" else YES))
        return samples

    def iteration(self, requests: list[Request], threshold: Threshold) -> Sample:
        first, last = requests[0], requests[-1]
        workflow = self.workflows[first.step.workflow]
        end = last.end + last.step.pause_after
        is_whole = last.is_whole and last.step == workflow.steps[-1] and end < workflow.stop - self.slack
        longest = math.inf if last.may_wait else end - first.due + self.slack
        time = Range(last.due - first.due + last.latency.low, longest)
        # The documentation leaves open if `during` takes an iteration by its start or by its end.
        in_range = self.in_range(threshold.scope, first.due, math.inf if last.may_wait else end)
        return Sample(in_range, is_whole, time.above(threshold.limit), time)


def evaluate_samples(samples: list[Sample], threshold: Threshold) -> Evaluation:
    samples = [sample for sample in samples if sample.in_range.possible]
    if threshold.aggregate == "count":
        return by_count(samples, threshold)
    if threshold.aggregate == "avg":
        return by_average(samples, threshold.limit)
    if threshold.aggregate == "max":
        return by_share(samples, 0, spare=0)
    if threshold.aggregate == "share":
        return by_share(samples, threshold.limit, SPARE)
    # A percentile is below a limit if few enough samples are above it.
    percentile = 50 if threshold.aggregate == "med" else int(threshold.aggregate.removeprefix("p"))
    return by_share(samples, 1 - percentile / 100, SPARE)


def hits(samples: list[Sample]) -> tuple[int, int]:
    """Returns the lowest and the highest number."""
    facts = [sample.in_range & sample.hit for sample in samples]
    return sum(fact.sure for fact in facts), sum(fact.possible for fact in facts)


def evaluation(figures: str, *, fails: bool, holds: bool) -> Evaluation:
    return Evaluation("fails" if fails else "holds" if holds else "unclear", figures)


def has_data(samples: list[Sample]) -> bool:
    return any(sample.in_range.sure and sample.is_whole for sample in samples)


def by_count(samples: list[Sample], threshold: Threshold) -> Evaluation:
    fewest, most = hits(samples)
    limit, figures = threshold.limit, f"the count is {fewest} to {most}"
    if threshold.is_minimum:
        return evaluation(figures, fails=most + SPARE < limit, holds=fewest - SPARE >= limit)
    return evaluation(figures, fails=fewest - SPARE >= limit, holds=most < limit and has_data(samples))


def by_share(samples: list[Sample], allowed: float, spare: int) -> Evaluation:
    fewest, most = hits(samples)
    surely_good = sum(it.in_range.sure and it.is_whole and not it.hit.possible for it in samples)
    return evaluation(
        f"{fewest} to {most} of at most {len(samples)} are beyond the limit",
        fails=fewest - spare > allowed * len(samples),
        holds=surely_good > 0 and (most == 0 or most + 1 < allowed * (most + surely_good)),
    )


def by_average(samples: list[Sample], limit: float) -> Evaluation:
    """The average is below the limit if the differences from the limit add up to less than 0."""
    best = worst = 0.0
    for it in samples:
        low, high = max(0, it.time.low) - limit, it.time.high - limit
        best += low if it.in_range.sure else min(0, low)
        worst += high if it.in_range.sure and it.is_whole else max(0, high)
    figures = f"{len(samples)} times exceed the limit by {best:.1f} s to {worst:.1f} s in all"
    return evaluation(figures, fails=best > 0, holds=worst < 0 and has_data(samples))
