"""Computes the expected verdict of a journey from the target's log. It reads neither the fault nor the result.

A test must not pass if a threshold clearly fails, or if clearly too much load is missing. It must pass if all
thresholds clearly pass and nothing suggests missing load. The cases in between are borderline.
"""

import math
from collections import defaultdict

from ..case import Threshold
from ..oracle import MAYBE, NO, SLACK, YES, Evaluation, Fact, Range, Sample, evaluate_samples, hits
from ..tally import Expectation
from .case import Journey
from .log import Entry
from .waits import Period, Waits

# Twice the default of `max_missing`.
CLEARLY_MISSING = 0.2
# A stall is about 2 s in which most VUs wait. These values are on both sides of that definition.
SURE_STALL_FRACTION = 0.75
SURE_STALL_SECONDS = 2.5
POSSIBLE_STALL_FRACTION = 0.5
POSSIBLE_STALL_SECONDS = 1.5


def split_after_successes(requests: list[list[Entry]]) -> list[list[Entry]]:
    split: list[list[Entry]] = []
    for attempts in requests:
        split.append([])
        for attempt in attempts:
            if split[-1] and split[-1][-1].status == 200:
                split.append([])
            split[-1].append(attempt)
    return split


class JourneyOracle:
    def __init__(self, journey: Journey, log: list[Entry], target_lag: float) -> None:
        self.journey = journey
        self.slack = SLACK + target_lag
        self.deliveries = [entry for entry in log if entry.step == "delivery"]
        self.attempts = [entry for entry in log if entry.step not in ("delivery", "listen")]
        self.waits = Waits(journey, self.attempts)

        # A request consists of all attempts of a step in an iteration, whatever has repeated them.
        repeatable: dict[tuple[str, str, str], list[Entry]] = defaultdict(list)
        for entry in self.waits.pages:
            repeatable[entry.vu, entry.iteration, entry.step].append(entry)
        single = [[entry] for entry in self.attempts if entry.step not in journey.steps]
        self.requests = [*repeatable.values(), *single]

        self.tokens = [entry for entry in self.attempts if entry.step == "token"]
        self.logins = [entry for entry in self.attempts if entry.step == "login"]
        # A step without a token can fail or wait without reaching the target. The log is then only a lower bound.
        is_token_missing = any(token.is_refused or self.waits.is_overdue(token) for token in self.tokens)
        is_token_revoked = any(page.status == 401 for page in self.waits.pages)
        self.is_log_complete = not (is_token_missing or is_token_revoked or any(it.is_refused for it in self.logins))

    def expectation(self) -> Expectation:
        results = {self.evaluate(threshold).result for threshold in self.journey.thresholds}
        if "fails" in results or self.missing_load():
            return "fails"

        may_be_stalled = bool(self.waits.stalls(POSSIBLE_STALL_FRACTION, POSSIBLE_STALL_SECONDS))
        return "unclear" if "unclear" in results or may_be_stalled or not self.is_log_complete else "holds"

    def missing_load(self) -> dict[str, float]:
        """Returns the causes for which clearly too much load is missing, each with its lowest possible fraction."""
        fractions = {
            "stalled": self.stalled_fraction(),
            "refused logins": self.refused_fraction(),
            "refused tokens": self.locked_out_fraction(),
        }
        return {cause: fraction for cause, fraction in fractions.items() if fraction > CLEARLY_MISSING}

    def stalled_fraction(self) -> float:
        stalls = self.waits.stalls(SURE_STALL_FRACTION, SURE_STALL_SECONDS)
        return SURE_STALL_FRACTION * sum(self.fraction_of_test(stall) for stall in stalls)

    def refused_fraction(self) -> float:
        # A k6 script has no setup for a VU, so its login is a request like any other.
        if self.journey.language == "k6":
            return 0

        admitted = {login.vu for login in self.logins if login.status == 200}
        refused = {login.vu for login in self.logins if login.is_refused} - admitted
        if self.journey.rate:
            # The admitted VUs can take over the iterations of the others.
            return 1 if refused and not admitted else 0
        return len(refused) / self.journey.vus

    def locked_out_fraction(self) -> float:
        """Returns the last part of the test, if tokens were refused in it and no page was requested."""
        last_page = max((page.end for page in self.waits.pages), default=0)
        if not any(token.is_refused and token.arrival > last_page for token in self.tokens):
            return 0
        next_page_due = last_page + self.journey.pause + self.journey.think_time
        return self.fraction_of_test(Period(next_page_due, self.journey.duration))

    def fraction_of_test(self, period: Period) -> float:
        return Period(max(period.start, self.journey.warmup), period.end).length / self.journey.duration

    def evaluate(self, threshold: Threshold) -> Evaluation:
        samples = self.samples(threshold)
        evaluation = evaluate_samples(samples, threshold)
        if evaluation.result == "fails":
            return evaluation
        if not self.is_log_complete:
            return Evaluation("unclear", evaluation.figures)

        # A threshold without data after the warm-up includes the warm-up. If no sample is bad, it passes both ways.
        is_all_good = any(sample.is_whole for sample in samples) and not any(sample.hit.possible for sample in samples)
        if threshold.aggregate == "count":
            is_all_good = sum(sample.hit.possible for sample in samples) < threshold.limit
        return Evaluation("holds", evaluation.figures) if is_all_good else evaluation

    def count(self, threshold: Threshold) -> Range:
        samples = self.samples(threshold)
        fewest, most = hits(samples)
        may_include_warmup = not any(sample.in_range.sure and sample.is_whole for sample in samples)
        if may_include_warmup:
            most = sum(sample.hit.possible for sample in samples)

        # Requests that start just before the stop may never reach the target.
        if not threshold.status:
            most += self.journey.vus + math.ceil(self.journey.rate * self.slack)
        return Range(fewest, most if self.is_log_complete else math.inf)

    def samples(self, threshold: Threshold) -> list[Sample]:
        if threshold.metric == "delivery":
            return [self.delivery(entry, threshold.limit) for entry in self.deliveries]

        samples = self.blocked_iterations(threshold.limit) if threshold.metric == "latency" else []
        # A success that a group repeats is a request of its own, except in the error rate.
        requests = self.requests if threshold.metric == "failed" else split_after_successes(self.requests)
        for attempts in requests:
            in_range = self.is_after_warmup(attempts[0].arrival, attempts[-1].arrival)
            is_whole = self.is_seen(attempts[-1]).sure
            samples += [Sample(in_range, is_whole, hit) for hit in self.hits_of_request(attempts, threshold)]
        return samples

    def hits_of_request(self, attempts: list[Entry], threshold: Threshold) -> list[Fact]:
        if threshold.metric == "latency":
            return [self.latency(attempts).above(threshold.limit)]
        if threshold.metric == "failed":
            return [self.has_failed(attempts)]
        if threshold.metric == "retries":
            return [NO, *(self.is_seen(entry) for entry in attempts[1:])]
        if threshold.status:
            return [self.is_seen(entry) if entry.status == threshold.status else NO for entry in attempts]

        # A connection also closes without the step `close`, and a refused refresh may be part of the next request.
        last = attempts[-1]
        is_uncertain = last.step == "close" or (last.step == "token" and last.is_refused)
        return [MAYBE if is_uncertain else self.is_seen(last)]

    def is_after_warmup(self, earliest: float, latest: float) -> Fact:
        if not self.journey.warmup:
            return YES
        # A request that has waited for a token may have been due long before it arrived.
        for token in self.waits.overdue:
            if token.step == "token" and token.end <= earliest < token.end + self.slack:
                earliest = token.arrival
        return Range(earliest - self.slack, latest + self.slack).above(self.journey.warmup)

    def is_seen(self, entry: Entry) -> Fact:
        """A response just before the end of the load may not have been read."""
        return YES if entry.status is not None and entry.end < self.journey.duration - self.slack else MAYBE

    def latency(self, attempts: list[Entry]) -> Range:
        last = attempts[-1]
        shortest = last.taken if self.is_seen(last).sure else last.taken - self.slack
        return Range(shortest, last.end - attempts[0].arrival + self.slack)

    def has_failed(self, attempts: list[Entry]) -> Fact:
        """An unknown outcome counts as a failure, because a threshold must also pass in the worst case."""
        last = attempts[-1]
        if last.status is None and not self.is_ordinary_wait(last):
            return YES if self.waits.is_overdue(last) and self.is_beyond_all_responses(last) else MAYBE
        if last.is_refused:
            # After a refused refresh, the credentials can still make the final outcome a success.
            return MAYBE if last.step == "token" and last.status == 400 else self.is_seen(last)

        is_retry_interrupted = len(attempts) > 1 and not self.is_seen(last).sure
        may_time_out = last.taken > self.journey.timeout - self.slack
        return MAYBE if is_retry_interrupted or may_time_out else NO

    def slowest_response(self) -> float:
        return max((entry.taken for entry in self.attempts if entry.status), default=0)

    def is_ordinary_wait(self, interrupted: Entry) -> bool:
        return interrupted.taken < max(self.slowest_response(), self.waits.usual_times[interrupted.step]) + self.slack

    def is_beyond_all_responses(self, interrupted: Entry) -> bool:
        return interrupted.taken > 2 * (self.slowest_response() + self.slack)

    def blocked_iterations(self, limit: float) -> list[Sample]:
        """Returns the latencies of the iterations that an arrival rate started while a shared token was overdue."""
        samples = []
        for wait in self.waits.shared_token_waits():
            seconds = Period(wait.start, min(wait.end, self.journey.duration)).length
            for number in range(1, int(seconds * self.journey.rate)):
                due = wait.start + number / self.journey.rate
                latency = Range(wait.end - due - self.slack, math.inf)
                samples.append(Sample(self.is_after_warmup(due, due), False, latency.above(limit)))
        return samples

    def delivery(self, entry: Entry, limit: float) -> Sample:
        if entry.status:
            time = Range(entry.taken, entry.taken + self.slack)
        else:
            # A message that was never delivered has taken at least as long as a receiver stayed connected.
            departures = [other.arrival for other in self.attempts if other.step == "close" and other.vu != entry.vu]
            age = max(departures, default=0) - entry.arrival
            time = Range(age - self.slack, age + self.slack)
        return Sample(self.is_after_warmup(entry.arrival, entry.end), self.is_seen(entry).sure, time.above(limit))
