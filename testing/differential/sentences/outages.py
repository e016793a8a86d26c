"""Checks the sentences about outages and overloads."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from re import Match

from .case import Effect, ServerPool
from .claims import (
    FAILURES,
    NAMES,
    TIME,
    Evidence,
    FalseClaim,
    Kind,
    Topic,
    is_same_time,
    parse_time,
    require,
    require_failure_kind,
)
from .log import TIMED_OUT, successes

# Looping VUs that think together leave shorter gaps between the successes of a healthy step.
GAP_SECONDS_MIN = 1.5
# The report describes this many outages, and only counts the others.
OUTAGES_SHOWN = 3


@dataclass(frozen=True)
class Gap:
    """A time between two successes. The one after the last success has an infinite end."""

    start: float
    end: float


def gaps_between(times: Sequence[float]) -> list[Gap]:
    return [Gap(start, end) for start, end in pairwise([0, *times, math.inf]) if end - start >= GAP_SECONDS_MIN]


def gap_at(shown: int, times: Sequence[float], steps: Sequence[str]) -> Gap:
    gaps = gaps_between(times)
    for gap in gaps:
        if is_same_time(shown, gap.start):
            return gap
    listed = ", ".join(f"{gap.start:.1f} to {gap.end:.1f} s" for gap in gaps)
    raise FalseClaim(f"{', '.join(steps)} had no successes only in these times: {listed}")


def check_outage(evidence: Evidence, match: Match[str], effect: Effect) -> None:
    at = parse_time(match["at"])
    topic = evidence.topic = Topic(evidence.steps_in(match["names"]), at)

    def check_steps(steps: Sequence[str]) -> None:
        gap = gap_at(at, evidence.log.success_ends(steps), steps)
        topic.recoveries.append(gap.end)

        # The log alone cannot tell an outage from a full queue.
        outages = [outage for outage in evidence.case.outages if set(steps) & set(outage.steps)]
        require(bool(outages), f"the target was never down for {', '.join(steps)}")
        if effect == Effect.HANG:
            require(outages[0].effect == effect, "the target responded with errors")

    evidence.check_each(match["names"], check_steps)
    if effect == Effect.DOWN:
        require_failure_kind(match["how"], evidence.log.arrivals(topic.steps, at, min(topic.recoveries)))


def check_failing_outage(evidence: Evidence, match: Match[str]) -> None:
    check_outage(evidence, match, Effect.DOWN)


def check_hang(evidence: Evidence, match: Match[str]) -> None:
    check_outage(evidence, match, Effect.HANG)


def check_overload(evidence: Evidence, match: Match[str]) -> None:
    """An overload is dated by the arrival of the requests that timed out."""
    at = parse_time(match["at"])
    topic = evidence.topic = Topic(evidence.steps_in(match["names"]), at)

    def check_steps(steps: Sequence[str]) -> None:
        served = successes(evidence.log.arrivals(steps))
        gap = gap_at(at, [entry.arrived for entry in served], steps)
        topic.recoveries.append(min((entry.ended for entry in served if entry.arrived >= gap.end), default=math.inf))

        unserved = evidence.log.arrivals(steps, gap.start, gap.end)
        require(any(entry.status == TIMED_OUT for entry in unserved), f"no request of {', '.join(steps)} timed out")

    evidence.check_each(match["names"], check_steps)
    require(isinstance(evidence.case.bottleneck, ServerPool), "the target has no queue that the load could fill")


def check_recovery(evidence: Evidence, match: Match[str]) -> None:
    first = min(evidence.topic.recoveries, default=math.inf)
    require(is_same_time(parse_time(match["at"]), first), f"the first success afterwards was at {first:.1f} s")


def check_no_recovery(evidence: Evidence, _match: Match[str]) -> None:
    first = min(evidence.topic.recoveries, default=math.inf)
    require(first == math.inf, f"a request succeeded at {first:.1f} s")


def check_down_until_end(evidence: Evidence, match: Match[str]) -> None:
    check_no_recovery(evidence, match)
    for outage in evidence.case.outages:
        is_topic = is_same_time(evidence.topic.start, outage.start)
        require(not is_topic or outage.end >= evidence.case.duration, f"the target was back at {outage.end:.1f} s")


def check_omitted_outages(evidence: Evidence, match: Match[str]) -> None:
    found = sum(len(outage.steps) for outage in evidence.case.outages)
    require(found >= OUTAGES_SHOWN + int(match["count"]), f"the steps had {found} outages in total")


AT = rf"(?P<at>{TIME})"
STEPS = rf"(?P<names>{NAMES})"
KINDS = [
    Kind("outage: errors", rf"Outage at {AT}: requests of {STEPS} failed, (?P<how>{FAILURES})", check_failing_outage),
    Kind("outage: no response", rf"Outage at {AT}: the target stopped responding to {STEPS}", check_hang),
    Kind("outage: recovered", rf"The target recovered at {AT}", check_recovery),
    Kind("outage: not recovered", r"The target did not recover before the test ended", check_down_until_end),
    Kind("outage: no later success", r"None of these requests succeeded afterwards", check_no_recovery),
    Kind(
        "outage: more in the charts",
        r"The charts of the steps show (?P<count>\d+) more outages?",
        check_omitted_outages,
    ),
    Kind("overload", rf"Overload at {AT}: requests of {STEPS} no longer finished in time", check_overload),
    Kind("overload: over", rf"Requests succeeded again at {AT}", check_recovery),
]
