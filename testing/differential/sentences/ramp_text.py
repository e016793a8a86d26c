"""Checks the sentence about the limit of a ramp. Each of its clauses counts as a kind of its own."""

import math
import re
from re import Match

from .case import FAILED_ALLOWED, SLOW_ALLOWED, Unit, ticks
from .claims import LOAD, Evidence, FalseClaim, Judgment, Kind, judge_sentence, parse_number, require, require_within
from .limits import failed_fraction, slow_fraction, sustained_iterations, true_limit
from .log import INTERRUPTED, TIMED_OUT, mean_latency
from .tolerances import (
    ABOVE_FACTOR,
    CLEAR_FAILURE_FACTOR,
    CLEAR_FAILURE_REQUESTS,
    EDGE_SECONDS,
    RISEN_FACTOR,
    THROUGHPUT_FRACTION,
    TIME_SECONDS,
)

SEPARATOR = re.compile(r"; |, (?=except |the end of the ramp|the highest rate )")
LATENCY_PROBLEM = re.compile(r"(latency|http_req_duration)\b.* failed")
ERROR_PROBLEM = re.compile(r"(the error rate threshold|http_req_failed)\b.* failed")
# The report evaluates a ramp in periods of at least this many requests, and shows the mean load of a period.
PERIOD_REQUESTS = 50


class RampReader:
    """Knows the whole sentence, because its clauses refer to each other."""

    def __init__(self, evidence: Evidence, text: str) -> None:
        self.evidence = evidence
        self.case = evidence.case
        self.log = evidence.log
        self.text = text

        passed = re.match(rf"Thresholds passed up to ({LOAD})", text)
        self.holds = parse_number(passed[1]) if passed else 0

    def times_of(self, low: float, high: float) -> tuple[float, float]:
        """The time that the periods with a range of loads may cover."""
        start, end = self.case.time_reaching(low - 0.5), self.case.time_exceeding(high + 0.5)
        rate = len(self.log.arrivals(self.case.steps, 0, end + 1)) / (end + 1)
        slack = max(TIME_SECONDS, PERIOD_REQUESTS / max(rate, 1))
        return max(0, start - slack), end + slack

    def excepted_times(self) -> list[tuple[float, float]]:
        times = []
        if "an outage" in self.text:
            times += [(outage.start - TIME_SECONDS, outage.end + TIME_SECONDS) for outage in self.case.outages]
        if exception := re.search(r"except (?:briefly|in some) [^;]+", self.text):
            loads = [parse_number(load) for load in re.findall(LOAD, exception[0])]
            times.append(self.times_of(loads[0], loads[-1]))
        return times

    def has_slow_second(self, start: float, end: float) -> bool:
        for second in ticks(start, end, 0.5):
            entries = self.log.arrivals(self.case.steps, second - 0.5, second + 0.5)
            if slow_fraction(self.case, entries, self.evidence.noise(second - 1, second + 1)) >= SLOW_ALLOWED:
                return True
        return False

    def has_failure(self, start: float, end: float) -> bool:
        """At these rates, one failed request is more than the threshold allows in a period."""
        return failed_fraction(self.log.arrivals(self.case.steps, start, end)) > 0

    def require_problem(self, clause: str, start: float, end: float) -> None:
        """Checks a clause such as "latency.p95 failed". The check of `ramp.step` covers the step that it names."""
        problem = clause.partition(", first in ")[0]
        during = f"from {start:.1f} to {end:.1f} s"
        if LATENCY_PROBLEM.fullmatch(problem):
            require(self.has_slow_second(start, end), f"the latency threshold passed in each second {during}")
        elif ERROR_PROBLEM.fullmatch(problem):
            require(self.has_failure(start, end), f"no request failed {during}")
        elif problem == "requests got no response":
            statuses = {entry.status for entry in self.log.arrivals(self.case.steps, start, end)}
            require(bool(statuses & {TIMED_OUT, INTERRUPTED}), f"each request got a response {during}")
        elif problem == "the target had an outage":
            has_outage = any(outage.start < end and outage.end > start for outage in self.case.outages)
            require(has_outage, f"the target was not down {during}")
        elif problem == "the load generator was the limit":
            self.evidence.require_busy_machine(start, end)
        else:
            require(problem == "all VUs were busy" or problem.startswith("load is missing"), "no checker knows this")
            self.require_missing_load(start, min(end, self.case.duration))

    def require_missing_load(self, start: float, end: float) -> None:
        workflows = self.case.workflows_in(Unit.RATE)
        planned = sum(workflow.mean_load(start, end) for workflow in workflows) * (end - start)
        started = len(self.log.arrivals([workflow.steps[0] for workflow in workflows], start, end))
        # Each workflow may have an iteration just outside of each edge.
        require(started < planned - 2 * len(workflows), f"{started} of {planned:.0f} planned iterations started")


def check_passed(reader: RampReader, _match: Match[str]) -> None:
    case = reader.case
    entries = reader.log.arrivals(case.steps, 0, case.time_exceeding(reader.holds) - EDGE_SECONDS)
    excepted = reader.excepted_times()
    entries = [entry for entry in entries if not any(start <= entry.arrived < end for start, end in excepted)]

    for first in range(0, max(1, len(entries) - CLEAR_FAILURE_REQUESTS + 1), 10):
        window = entries[first : first + CLEAR_FAILURE_REQUESTS]
        slow, failed = slow_fraction(case, window), failed_fraction(window)
        if max(slow / SLOW_ALLOWED, failed / FAILED_ALLOWED) > CLEAR_FAILURE_FACTOR:
            during = f"from {window[0].arrived:.1f} to {window[-1].arrived:.1f} s"
            raise FalseClaim(f"{during}, {slow:.0%} of the requests were too slow, and {failed:.0%} failed")


def check_end_of_ramp(reader: RampReader, _match: Match[str]) -> None:
    """The last period and the last iterations began a little before the end."""
    case = reader.case
    late_load = case.load_at(case.peak_end - TIME_SECONDS)
    require(reader.holds >= late_load * (1 - THROUGHPUT_FRACTION), f"the ramp went on to {case.peak}")


def check_highest_finished_rate(reader: RampReader, _match: Match[str]) -> None:
    sustained = sustained_iterations(reader.log, reader.case.workflows_in(Unit.RATE))
    require_within("the highest rate of finished iterations", reader.holds, [sustained], 2 * THROUGHPUT_FRACTION)


def check_rising_errors(reader: RampReader, _match: Match[str]) -> None:
    case, log = reader.case, reader.log
    reached = case.time_reaching(reader.holds)
    before = failed_fraction(log.arrivals(case.steps, 0, reached))
    after = failed_fraction(log.arrivals(case.steps, reached, case.peak_end))
    require(after > before, f"the error rate went from {before:.1%} to {after:.1%}")


def check_exception(reader: RampReader, match: Match[str]) -> None:
    for load in map(parse_number, re.findall(LOAD, match[0])):
        start, end = reader.times_of(load, load)
        has_failed = reader.has_slow_second(start, end) or reader.has_failure(start, end)
        require(has_failed, f"the thresholds passed in each second from {start:.1f} to {end:.1f} s")


def check_excepted_outage(reader: RampReader, _match: Match[str]) -> None:
    reader.require_problem("the target had an outage", 0, reader.case.peak_end)


def check_problem_above(reader: RampReader, match: Match[str]) -> None:
    reader.require_problem(match["problem"], *reader.times_of(reader.holds, reader.holds * ABOVE_FACTOR))


def check_problem_in_range(reader: RampReader, match: Match[str]) -> None:
    reader.require_problem(match["problem"], *reader.times_of(reader.holds, parse_number(match["load"])))


def check_problem_at(reader: RampReader, match: Match[str]) -> None:
    load = parse_number(match["load"])
    reader.require_problem(match["problem"], *reader.times_of(load, load))


def check_final_outage(reader: RampReader, _match: Match[str]) -> None:
    reader.require_problem("the target had an outage", reader.case.time_reaching(reader.holds), math.inf)


def check_growing_queue(reader: RampReader, _match: Match[str]) -> None:
    case = reader.case
    limit = true_limit(case) or math.inf
    require(limit < case.peak, "the target could take the highest load of the ramp")

    early = mean_latency(reader.log.arrivals(case.steps, 0, case.time_reaching(reader.holds))) or 0
    late = mean_latency(reader.log.arrivals(case.steps, case.peak_end - 1, case.peak_end)) or math.inf
    require(late > early * RISEN_FACTOR, f"the mean latency went only from {early:.3f} to {late:.3f} s")


def check_failure_from_start(reader: RampReader, match: Match[str]) -> None:
    _, end = reader.times_of(0, 0)
    reader.require_problem(match["problem"], 0, end)
    check_problem_at(reader, match)


def check_generator_from_start(reader: RampReader, _match: Match[str]) -> None:
    reader.evidence.require_busy_machine(*reader.times_of(0, 0))


def check_no_confirmed_load(reader: RampReader, _match: Match[str]) -> None:
    """A ramp must confirm a load if the target was healthy well into it."""
    case = reader.case
    end = case.peak_end / 2
    has_problem = reader.has_slow_second(0, end) or reader.has_failure(0, end)
    require(has_problem, f"the thresholds passed in each second up to a load of {case.load_at(end):.0f}")


PROBLEM = r"(?P<problem>.+)"
AT_LOAD = rf"(?P<load>{LOAD})"
KINDS = [
    Kind("ramp: passed up to", rf"Thresholds passed up to {LOAD}", check_passed),
    Kind("ramp: end reached", r"the end of the ramp", check_end_of_ramp),
    Kind(
        "ramp: except at some loads", rf"except (?:briefly at|in some periods from {LOAD} to) {LOAD}", check_exception
    ),
    Kind("ramp: except around an outage", r"except around an outage", check_excepted_outage),
    Kind("ramp: a queue grew", r"above that, the target fell behind, and a queue grew", check_growing_queue),
    Kind("ramp: errors rose", r"above that, more and more requests failed", check_rising_errors),
    Kind("ramp: highest finished rate", r"the highest rate at which iterations finished", check_highest_finished_rate),
    Kind("ramp: problem above", rf"above that, {PROBLEM}", check_problem_above),
    Kind("ramp: problem in a range", rf"somewhere between that and {AT_LOAD}, {PROBLEM}", check_problem_in_range),
    Kind("ramp: ended by an outage", r"then the target had an outage, so the ramp shows no limit", check_final_outage),
    Kind(
        "ramp: failed from the start",
        rf"Thresholds failed from the start of the ramp: at {AT_LOAD} {PROBLEM}",
        check_failure_from_start,
    ),
    Kind(
        "ramp: generator from the start",
        rf"The load generator was the limit from the start, at {LOAD}",
        check_generator_from_start,
    ),
    Kind(
        "ramp: no load confirmed",
        r"The ramp (?:shows no limit|confirmed no load)|Iterations took too long for the ramp to confirm any load",
        check_no_confirmed_load,
    ),
    Kind("ramp: problem at a load", rf"(?:at|from) {AT_LOAD}(?: on,)? {PROBLEM}", check_problem_at),
]


def judge_ramp_text(evidence: Evidence, text: str) -> list[Judgment]:
    reader = RampReader(evidence, text)
    judgments = [judge_sentence(KINDS, reader, clause) for clause in SEPARATOR.split(text)]
    return [Judgment(judgment.kind, text, judgment.truth) for judgment in judgments]
