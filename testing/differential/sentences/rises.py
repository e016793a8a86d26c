"""Checks the sentences that say when latency or errors were above normal, and by how much."""

import math
import re
from collections.abc import Sequence
from re import Match

from .case import ticks
from .claims import (
    DURATION,
    FAILURES,
    LOAD,
    NAME,
    NAMES,
    PERCENT,
    TIME,
    Evidence,
    Kind,
    Topic,
    parse_duration,
    parse_number,
    parse_percent,
    parse_step,
    parse_time,
    require,
    require_failure_kind,
    require_latency,
    require_within,
)
from .course import RECENT_SECONDS, Course
from .log import error_rate, mean_success_latency, success_percentile, successes
from .tolerances import ERROR_RATE_POINTS, TIME_SECONDS

# The report describes this many lasting rises, and only counts the others.
RISES_SHOWN = 5
# A load is shown rounded, and VUs start one by one.
LOAD_MARGIN = 1


def lasting_rises(sentences: Sequence[str]) -> list[Topic]:
    """The steps and the start of each rise that is not a spike."""
    rises = []
    for sentence in sentences:
        if match := re.match(rf"(Latency|Errors|The error rate) (?:also )?rose [^:]*?({TIME})[^:]*", sentence):
            steps = [parse_step(name) for name in re.findall(r"`([^`]+)`", match[0])]
            rises.append(Topic(steps, parse_time(match[2]), is_about_errors=match[1] != "Latency"))
    return rises


def next_rise(evidence: Evidence, steps: Sequence[str], after: float, *, is_about_errors: bool) -> float:
    starts = evidence.rise_starts(steps, is_about_errors=is_about_errors)
    return next((start for start in starts if start > after + TIME_SECONDS), math.inf)


def begin_rise(evidence: Evidence, match: Match[str], *, is_about_errors: bool) -> Topic:
    steps = evidence.steps_in(match["name"])
    start = parse_time(match["at"])
    end = next_rise(evidence, steps, start, is_about_errors=is_about_errors)
    evidence.topic = Topic(steps, start, parse_time(match["until"]) if match["until"] else end, is_about_errors)
    return evidence.topic


def check_times_and_loads(course: Course, match: Match[str]) -> None:
    case, topic = course.evidence.case, course.evidence.topic
    course.require_onset(topic.start)
    if match["until"]:
        course.require_recovery(topic.end)
        course.require_no_break(topic.start, topic.end)

    load_at = case.load_at if len(topic.steps) > 1 else case.workflow_of(topic.steps[0]).load_at
    if match["load"]:
        loads = map(load_at, ticks(topic.start, topic.start + 0.5 + TIME_SECONDS))
        require_within("the load at that time", parse_number(match["load"]), loads, margin=LOAD_MARGIN)
    if match["peak"]:
        # The latency is that of successful requests, so it need not cover the loads after the last one.
        last_success = max(entry.arrived for entry in successes(course.evidence.log.arrivals(topic.steps)))
        end = min(topic.end, case.duration)
        ends = (min(end, last_success) - TIME_SECONDS, end + 1)
        peaks = [max(map(load_at, ticks(topic.start, max(topic.start, end)))) for end in ends]
        require_within("the highest load of the rise", parse_number(match["peak"]), peaks, margin=LOAD_MARGIN)


def check_latency_rise(evidence: Evidence, match: Match[str]) -> None:
    topic = begin_rise(evidence, match, is_about_errors=False)
    course = Course(evidence, topic.steps, success_percentile(int(match["percent"])))

    before, during = parse_duration(match["before"]), parse_duration(match["during"])
    require_latency("the latency before", before, course.values_before(), evidence.noise(0, topic.start))
    require_latency("the high latency", during, course.values_during(), evidence.noise(topic.start, topic.end + 1))
    check_times_and_loads(course, match)


def check_error_rise(evidence: Evidence, match: Match[str]) -> None:
    topic = begin_rise(evidence, match, is_about_errors=True)
    course = Course(evidence, topic.steps, error_rate)

    before = parse_percent(match["before"])
    require_within("the error rate before", before, course.values_before(), margin=ERROR_RATE_POINTS)
    check_failures_during(course, match)
    check_times_and_loads(course, match)


def check_failures_during(course: Course, match: Match[str]) -> None:
    topic = course.evidence.topic
    require_within("the error rate", parse_percent(match["during"]), course.values_during(), margin=ERROR_RATE_POINTS)
    require_failure_kind(match["how"], course.evidence.log.arrivals(course.steps, topic.start, topic.end + 1))


def check_failures_while_slow(evidence: Evidence, match: Match[str]) -> None:
    require(parse_time(match["at"]) == evidence.topic.start, f"the rise began at {evidence.topic.start} s")
    check_failures_during(Course(evidence, evidence.steps_in(match["name"]), error_rate), match)


def course_of_topic(evidence: Evidence, steps: Sequence[str]) -> Course:
    return Course(evidence, steps, error_rate if evidence.topic.is_about_errors else mean_success_latency)


def check_other_steps(evidence: Evidence, match: Match[str]) -> None:
    start = evidence.topic.start
    evidence.check_each(match["names"], lambda steps: course_of_topic(evidence, steps).require_onset(start))


def check_simultaneous_rise(evidence: Evidence, match: Match[str]) -> None:
    statistic = mean_success_latency if match["metric"] == "Latency" else error_rate
    at = parse_time(match["at"])
    require(at == evidence.topic.start, f"the rise began at {evidence.topic.start} s")
    evidence.check_each(match["names"], lambda steps: Course(evidence, steps, statistic).require_higher_level())


def check_repetitions(evidence: Evidence, match: Match[str]) -> None:
    found = max(course_of_topic(evidence, [step]).count_rises() for step in evidence.case.steps)
    require(found > int(match["count"]), f"no step had more than {found} spikes in total")


def check_omitted_rises(evidence: Evidence, match: Match[str]) -> None:
    statistics = (mean_success_latency, error_rate)
    found = sum(Course(evidence, [step], it).count_rises() for step in evidence.case.steps for it in statistics)
    require(found >= RISES_SHOWN + int(match["count"]), f"the steps had {found} rises in total")


def check_cold_start(evidence: Evidence, match: Match[str]) -> None:
    end = parse_duration(match["length"])
    evidence.topic = Topic(evidence.steps_in(match["name"]), 0, end)
    course = Course(evidence, evidence.topic.steps, success_percentile(int(match["percent"])))

    cold = [course.between(0, end + late) for late in (-0.5, 0, 0.5)]
    require_latency("the latency at the start", parse_duration(match["during"]), cold, evidence.noise(0, end))
    ends = (end + RECENT_SECONDS, warm_until(evidence, course.steps))
    warm = [course.between(end + late, until) for late in (0, 0.5) for until in ends]
    require_latency("the later latency", parse_duration(match["after"]), warm, evidence.noise(end, math.inf))

    require_slow_start(evidence, evidence.topic.steps, max(0, end - TIME_SECONDS))
    require_warm(evidence, end + TIME_SECONDS)


def warm_until(evidence: Evidence, steps: Sequence[str]) -> float:
    return next_rise(evidence, steps, 0, is_about_errors=False)


def require_slow_start(evidence: Evidence, steps: Sequence[str], since: float = 0) -> None:
    course = Course(evidence, steps, mean_success_latency)
    cold = course.between(since, evidence.topic.end) or 0
    warm = course.typical(evidence.topic.end, warm_until(evidence, steps)) or math.inf
    require(course.has_risen(warm, cold), f"{', '.join(steps)} took {cold:.3f} s from {since:.1f} s, then {warm:.3f} s")


def require_warm(evidence: Evidence, since: float) -> None:
    course = Course(evidence, evidence.topic.steps, success_percentile(50))
    first = course.between(since, since + 1) or 0
    later = course.typical(since + 1, warm_until(evidence, course.steps)) or math.inf
    is_warm = first <= course.high_from(later) + evidence.noise(since, since + 1)
    require(is_warm, f"requests still took {first:.3f} s after {since:.1f} s")


def check_other_cold_steps(evidence: Evidence, match: Match[str]) -> None:
    evidence.check_each(match["names"], lambda steps: require_slow_start(evidence, steps))


def check_warmup(evidence: Evidence, match: Match[str]) -> None:
    warmup = int(match["seconds"])
    require(warmup <= evidence.topic.end + TIME_SECONDS, f"the start was slow for only {evidence.topic.end} s")
    require_warm(evidence, warmup)


LOADS = rf", at (?:a load of|loads from) (?P<load>{LOAD})(?: to (?P<peak>{LOAD}))?"
PLACE = rf"at (?P<at>{TIME}) in (?P<name>{NAME})(?:{LOADS})?"
UNTIL = rf"(?: until (?P<until>{TIME}))?"
LEVELS = rf"from (?P<before>{DURATION}) to (?P<during>{DURATION})"
LATENCIES = rf"p(?P<percent>\d+) of successful requests went {LEVELS}{UNTIL}"
ERRORS = rf"the error rate went from (?P<before>{PERCENT}) to (?P<during>{PERCENT}){UNTIL}, (?P<how>{FAILURES})"
STEPS = rf"(?P<names>{NAMES})"

KINDS = [
    Kind("latency rose", rf"Latency rose {PLACE}: {LATENCIES}", check_latency_rise),
    Kind("latency spiked", rf"Latency spiked {PLACE}: {LATENCIES}", check_latency_rise),
    Kind("errors rose", rf"Errors rose {PLACE}: {ERRORS}", check_error_rise),
    Kind("errors spiked", rf"Errors spiked {PLACE}: {ERRORS}", check_error_rise),
    Kind(
        "rise: also in other steps",
        rf"(?P<metric>Latency|The error rate) also rose in {STEPS} during the rise at (?P<at>{TIME})",
        check_simultaneous_rise,
    ),
    Kind(
        "rise: failures while slow",
        rf"While (?P<name>{NAME}) was slow from (?P<at>{TIME}), "
        rf"(?P<during>{PERCENT}) of its requests failed, (?P<how>{FAILURES})",
        check_failures_while_slow,
    ),
    Kind("rise: more in the charts", r"The charts of the steps show (?P<count>\d+) more rises?", check_omitted_rises),
    Kind("spike: also in other steps", rf"The (?:spike|rise) also affected {STEPS}", check_other_steps),
    Kind("spike: similar ones", r"The test had (?P<count>\d+) similar spikes?", check_repetitions),
    Kind(
        "cold start",
        rf"The start was slow for (?P<name>{NAME}): p(?P<percent>\d+) was (?P<during>{DURATION}) "
        rf"for (?P<length>{DURATION}), and then (?P<after>{DURATION})",
        check_cold_start,
    ),
    Kind("cold start: also in other steps", rf"It was also slow for {STEPS}", check_other_cold_steps),
    Kind("cold start: warm-up", r"Set `warmup: (?P<seconds>\d+)s` to exclude that time", check_warmup),
]
