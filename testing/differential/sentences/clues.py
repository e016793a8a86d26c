"""Checks the sentences that say what changed together with a rise, or where the time of a request went."""

import math
import re
from re import Match
from statistics import median

from .claims import (
    DURATION,
    NAME,
    NAMES,
    TIME,
    Evidence,
    Kind,
    parse_duration,
    parse_number,
    parse_percent,
    require,
    require_latency,
    require_within,
)
from .course import Course
from .log import TIMED_OUT, mean_success_latency, mean_timing
from .tolerances import PHASE_POINTS, THROUGHPUT_FRACTION

WAIT_PHASE = "was the wait for the response"
# The only gauge of the target that shows a cause of its troubles.
RELATED_GAUGE = "pool_waiting"
# A gauge is shown with three digits.
ROUNDING_FRACTION = 0.01


def growths(course: Course) -> list[float]:
    return [during - before for during in course.values_during() for before in course.values_before()]


def check_added_time(evidence: Evidence, match: Match[str]) -> None:
    stated = parse_duration(match["added"])
    added = growths(Course(evidence, evidence.steps_in(match["name"]), mean_success_latency))
    noise = evidence.noise(evidence.topic.start, evidence.topic.end)
    require_latency("the added time", stated, added, noise)

    # The target adds time only between a request and its response.
    for clause in match["phases"].split(", and "):
        actual = 1 if clause.endswith(WAIT_PHASE) else 0
        subject = f"the fraction that {clause.partition(' % ')[2]}"
        require_within(subject, parse_percent(clause), [actual], margin=PHASE_POINTS + noise / stated)


def check_grown_timings(evidence: Evidence, match: Match[str]) -> None:
    for name, before, during in re.findall(rf"`(\w+)` went from ({DURATION}) to ({DURATION})", match["changes"]):
        course = Course(evidence, evidence.topic.steps, mean_timing(name))
        require_latency(f"`{name}` before", parse_duration(before), course.values_before(), noise=0)
        require_latency(f"`{name}` during the rise", parse_duration(during), course.values_during(), noise=0)


def check_no_timing_grew(evidence: Evidence, _match: Match[str]) -> None:
    steps = evidence.topic.steps
    added = max(growths(Course(evidence, steps, mean_success_latency)), default=0)
    for name in {name for entry in evidence.log.arrivals(steps) for name in entry.timings}:
        grown = min(growths(Course(evidence, steps, mean_timing(name))), default=0)
        require(grown < added / 2, f"`{name}` grew by {grown:.3f} s, and the latency by {added:.3f} s")


def check_steady_timings(evidence: Evidence, match: Match[str]) -> None:
    entries = evidence.log.arrivals(evidence.steps_in(match["name"]))
    noise = evidence.noise(0, math.inf)
    require_latency("the mean latency", parse_duration(match["mean"]), [mean_success_latency(entries)], noise)
    for stated, name in re.findall(rf"({DURATION}) for `(\w+)`", match["timings"]):
        require_latency(f"the mean of `{name}`", parse_duration(stated), [mean_timing(name)(entries)], noise=0)


def check_target_metrics(evidence: Evidence, match: Match[str]) -> None:
    topic = evidence.topic
    for name, before, during in re.findall(r"`([^`]+)` went from ([\d,.]*\d) to ([\d,.]*\d)", match["changes"]):
        require(name == RELATED_GAUGE, f"`{name}` shows no cause of the troubles")
        scrapes = evidence.log.scrapes
        earlier = [scrape.values[name] for scrape in scrapes if scrape.at < topic.start + 1]
        later = [scrape.values[name] for scrape in scrapes if topic.start <= scrape.at < topic.end + 1]

        # A gauge is sampled too rarely for one typical value, so the stated ones only have to be among the samples.
        require_within(f"`{name}` before", parse_number(before), earlier, ROUNDING_FRACTION)
        require_within(f"`{name}` during the rise", parse_number(during), later, ROUNDING_FRACTION)
        change = median(later) - median(earlier)
        require(change * (parse_number(during) - parse_number(before)) > 0, f"its median changed by {change}")


def check_plateau(evidence: Evidence, match: Match[str]) -> None:
    """Both halves of the time from the first rise to the peak of the load must have the stated throughput."""
    case, log, topic = evidence.case, evidence.log, evidence.topic
    steps = evidence.steps_in(match["names"])
    if "more step" in match["names"] and case.bottleneck:
        steps = list(case.bottleneck.steps)

    # The target also works on requests that time out, so its responses no longer show its throughput.
    timeouts = [entry.ended for entry in log.entries if entry.status == TIMED_OUT and entry.arrived > topic.start]
    start = min(evidence.rise_starts(steps, is_about_errors=False), default=topic.start) + 1
    end = min([case.time_reaching(case.peak) + 1, case.peak_end, *timeouts])
    require(case.load_at(end) > case.load_at(start), f"the load did not grow after {start} s")

    middle = (start + end) / 2
    for since, until in ((start, middle), (middle, end)):
        subject = f"the throughput from {since:.1f} to {until:.1f} s"
        actual = log.throughput(steps, since, until)
        require_within(subject, parse_number(match["rate"]), [actual], THROUGHPUT_FRACTION, 1 / (until - since))


def check_generator_delays(evidence: Evidence, _match: Match[str]) -> None:
    evidence.require_busy_machine(evidence.topic.start, evidence.topic.end + 1)


KINDS = [
    Kind(
        "clue: added time by phase",
        rf"Requests of (?P<name>{NAME}) took (?P<added>{DURATION}) longer on average; of that, (?P<phases>\d+ % .+)",
        check_added_time,
    ),
    Kind("clue: Server-Timing grew", r"in `Server-Timing`, (?P<changes>`.+) per response", check_grown_timings),
    Kind("clue: Server-Timing did not grow", r"No part of `Server-Timing` explains it", check_no_timing_grew),
    Kind(
        "clue: steady Server-Timing",
        rf"A request of (?P<name>{NAME}) took (?P<mean>{DURATION}) on average; `Server-Timing` reports (?P<timings>.+)",
        check_steady_timings,
    ),
    Kind(
        "clue: target's metrics",
        rf"(?:At about {TIME}, )?in the target's metrics, (?P<changes>`.+)",
        check_target_metrics,
    ),
    Kind(
        "clue: throughput leveled off",
        rf"The throughput of (?P<names>{NAMES})(?: together)? leveled off at (?P<rate>[\d,.]+/s) while the load grew",
        check_plateau,
    ),
    Kind(
        "clue: generator's delays",
        rf"The latencies of {NAME} include delays of the load generator: .+",
        check_generator_delays,
    ),
]
