"""The true limit of a target, and the throughput that its log shows."""

import heapq
from bisect import bisect_left
from collections.abc import Collection, Sequence
from dataclasses import replace

from .behavior import Behavior
from .case import FAILED_ALLOWED, SLOW_ALLOWED, Case, Unit, Workflow
from .log import TIMED_OUT, Entry, Log
from .tolerances import SUSTAINED_SECONDS

# A simulation leaves out its first seconds, in which a queue fills and a rate limiter spends its burst.
SETTLING_SECONDS = 60
SIMULATED_SECONDS = 180
# The time that a real VU needs between a response and its next request.
TURNAROUND_SECONDS = 0.002


def true_limit(case: Case) -> float | None:
    """The highest load that the target can take forever within the thresholds. None if no load is too high."""
    if case.bottleneck is None:
        return None
    return (
        vus_limit(case) if case.unit == Unit.VUS else rate_limit(case, case.bottleneck.steps, case.bottleneck.capacity)
    )


def rate_limit(case: Case, steps: Collection[str], capacity: float) -> float:
    """The total arrival rate at which the requests of some steps reach a capacity."""

    def demand(load: float) -> float:
        return sum(level * len(set(flow.steps) & set(steps)) for flow, level in case.levels_at(load).items())

    start = case.load_at(0)
    return start + (case.peak - start) * (capacity - demand(start)) / (demand(case.peak) - demand(start))


def vus_limit(case: Case) -> int | None:
    """Looping VUs slow down with the target, so only the thresholds limit their number."""
    others = sum(workflow.start for workflow in case.workflows_in(Unit.VUS)[1:])
    counts = range(others + 1, 2 * case.peak)
    first_failing = bisect_left(counts, True, key=lambda vus: not passes_thresholds(case, simulate(case, vus)))
    return others + first_failing if first_failing < len(counts) else None


def passes_thresholds(case: Case, entries: Sequence[Entry]) -> bool:
    return slow_fraction(case, entries) <= SLOW_ALLOWED and failed_fraction(entries) < FAILED_ALLOWED


def slow_fraction(case: Case, entries: Sequence[Entry], noise: float = 0) -> float:
    assert case.latency_limit is not None
    return sum(entry.seconds + noise >= case.latency_limit for entry in entries) / max(1, len(entries))


def failed_fraction(entries: Sequence[Entry]) -> float:
    return sum(entry.has_failed for entry in entries) / max(1, len(entries))


def simulate(case: Case, load: float) -> list[Entry]:
    """The requests of a constant load, without the incidents of the case."""
    behavior = Behavior(replace(case, incidents=()))
    # Each is the time of a request, the index of its workflow, and the index of its step.
    due = [
        (start, index, 0)
        for index, (workflow, level) in enumerate(case.levels_at(load).items())
        for start in first_requests(case, workflow, round(level))
    ]
    heapq.heapify(due)

    entries = []
    while due and due[0][0] < SIMULATED_SECONDS:
        now, index, position = heapq.heappop(due)
        workflow = case.workflows[index]
        reply = behavior.reply(workflow.steps[position], now)
        ended = now + min(reply.seconds, case.timeout)
        if now >= SETTLING_SECONDS:
            status = reply.status if reply.seconds < case.timeout else TIMED_OUT
            entries.append(Entry(workflow.steps[position], now, ended, status))

        if position + 1 < len(workflow.steps):
            heapq.heappush(due, (ended + TURNAROUND_SECONDS, index, position + 1))
        elif workflow.unit == Unit.VUS:
            heapq.heappush(due, (ended + TURNAROUND_SECONDS + workflow.think_time, index, 0))
    return entries


def first_requests(case: Case, workflow: Workflow, level: int) -> list[float]:
    """The start of each VU, or of each iteration of an arrival rate."""
    if workflow.unit == Unit.RATE:
        return [number / level for number in range(level * SIMULATED_SECONDS)]
    cycle = workflow.think_time + case.latency * len(workflow.steps)
    return [cycle * number / level for number in range(level)]


def sustained_requests(log: Log, steps: Collection[str]) -> float:
    """The highest rate of successful responses. Each edge of the time may have just missed one."""
    ends = log.success_ends(steps)
    counts = (bisect_left(ends, start + SUSTAINED_SECONDS) - index for index, start in enumerate(ends))
    return (max(counts, default=0) + 2) / SUSTAINED_SECONDS


def sustained_iterations(log: Log, workflows: Sequence[Workflow]) -> float:
    """A workflow completes iterations no faster than the slowest of its steps succeeds."""
    return sum(min(sustained_requests(log, [step]) for step in workflow.steps) for workflow in workflows)
