import math
from dataclasses import replace
from itertools import combinations
from typing import get_args
from unittest import TestCase

from ..campaign import CaseResult
from ..verdicts.case import Case, Latencies, Scope, Step, Threshold, Workflow
from ..verdicts.journeys.case import FaultKind, Journey
from ..verdicts.journeys.generator import generate_journey
from ..verdicts.journeys.log import Entry
from ..verdicts.journeys.oracle import JourneyOracle
from ..verdicts.oracle import Oracle
from ..verdicts.tally import check_exit_code
from ..verdicts.target import Try

MEDIAN = Threshold("latency", "med", 4, Scope())
P95 = Threshold("latency", "p95", 1.5, Scope())
ERROR_RATE = Threshold("failed", "share", 0.3, Scope())
NO_503 = Threshold("requests", "count", 1, Scope(), status=503)
JOURNEY = Journey("yaml", duration=8, steps=("list",), pause=0.2, vus=4, thresholds=(MEDIAN, ERROR_RATE))


def looping(response_time=lambda _arrival: 0.02, vus="1234", step="list", pause=0.2, until=8):
    """Returns the log of VUs whose last requests are interrupted at 8 s."""
    log = []
    for vu in vus:
        arrival = 0
        while arrival < until:
            end = arrival + response_time(arrival)
            log.append(Entry(step, vu, str(len(log)), arrival, min(end, 8), 200 if end < 8 else None))
            arrival = end + pause
    return log


def frozen(since, until=math.inf):
    return lambda arrival: until - arrival + 0.02 if since <= arrival < until else 0.02


def oracle_of(log, **changes):
    return JourneyOracle(replace(JOURNEY, **changes), log, target_lag=0)


class MissingLoad(TestCase):
    def assert_missing(self, oracle, cause):
        self.assertEqual(list(oracle.missing_load()), [cause])
        self.assertEqual(oracle.expectation(), "fails")

    def test_a_hang_must_not_pass_although_its_thresholds_do(self):
        oracle = oracle_of(looping(frozen(3)))

        self.assertEqual([oracle.evaluate(threshold).result for threshold in JOURNEY.thresholds], ["holds", "holds"])
        self.assert_missing(oracle, "stalled")

    def test_a_freeze_that_recovers_is_a_stall(self):
        self.assert_missing(oracle_of(looping(frozen(2, 6))), "stalled")

    def test_a_hang_that_begins_in_the_warmup_is_a_stall(self):
        self.assert_missing(oracle_of(looping(frozen(1)), warmup=3), "stalled")

    def test_a_freeze_of_about_two_seconds_is_borderline(self):
        self.assertEqual(oracle_of(looping(frozen(2, 4.2))).expectation(), "unclear")

    def test_silence_during_an_overdue_shared_token_is_a_stall(self):
        token = Entry("token", "shared", "", 2, 8)

        self.assert_missing(oracle_of([*looping(until=2.4), token]), "stalled")
        self.assertEqual(oracle_of([*looping(), token]).missing_load(), {})

    def test_silence_after_a_refused_token_is_missing_load(self):
        token = Entry("token", "shared", "", 2.5, 2.6, 503)

        self.assert_missing(oracle_of([*looping(until=2), token]), "refused tokens")
        self.assertEqual(oracle_of([*looping(), token]).missing_load(), {})

    def test_refused_logins_are_missing_load_unless_they_succeed_later(self):
        refused = [Entry("login", vu, "", 0, 0.01, 401) for vu in "12"]
        admitted = [Entry("login", vu, "", 1, 1.01, 200) for vu in "12"]

        self.assert_missing(oracle_of(refused + looping(), warmup=3), "refused logins")
        self.assertEqual(oracle_of(refused + admitted + looping()).missing_load(), {})


class HealthyTargets(TestCase):
    def test_a_slow_target_must_pass(self):
        self.assertEqual(oracle_of(looping(lambda _: 2.7)).expectation(), "holds")

    def test_a_tail_that_delays_one_vu_must_pass(self):
        log = looping(vus="123") + looping(lambda _: 3, vus="4")

        self.assertEqual(oracle_of(log).expectation(), "holds")

    def test_long_polls_must_pass_even_after_quick_ones(self):
        log = looping(lambda arrival: 0.02 if arrival < 2 else 3, step="poll")

        self.assertEqual(oracle_of(log, steps=("poll",)).expectation(), "holds")

    def test_a_long_think_time_must_pass(self):
        self.assertEqual(oracle_of(looping(pause=5.2), think_time=5).expectation(), "holds")


class Thresholds(TestCase):
    def test_the_warmup_excuses_early_errors(self):
        log = [replace(entry, status=503) if entry.arrival < 2 else entry for entry in looping()]

        self.assertEqual(oracle_of(log).evaluate(NO_503).result, "fails")
        self.assertEqual(oracle_of(log, warmup=3).evaluate(NO_503).result, "holds")

    def test_a_retried_group_counts_each_success_but_its_failed_step_once(self):
        attempts = [("list", 200), ("pay", 503), ("list", 200), ("pay", 503), ("list", 200), ("pay", 200)]
        log = [Entry(step, "1", "0", at, at + 0.1, status) for at, (step, status) in enumerate(attempts)]

        oracle = oracle_of(log, steps=("list", "pay"))

        for metric, expected in {"requests": 4, "retries": 2, "failed": 0}.items():
            self.assertEqual(oracle.count(Threshold(metric, "count", 1, Scope())).low, expected, metric)
        self.assertEqual(oracle.count(NO_503).low, 2)

    def test_a_wait_for_a_shared_token_is_latency_under_an_arrival_rate(self):
        arrivals = [7 if 2 < number / 5 < 7 else number / 5 for number in range(40)]
        pages = [Entry("list", str(vu), "0", at, at + 0.02, 200) for vu, at in enumerate(arrivals)]
        token = Entry("token", "shared", "", 1.8, 6.99, 200)

        self.assertEqual(oracle_of([*pages, token], vus=0, rate=5).evaluate(P95).result, "fails")

    def test_undelivered_messages_fail_unless_they_were_sent_just_before_the_end(self):
        departure = Entry("close", "2", "", 8, 8, 200)
        for lost_since, expected in {3: "fails", 7.5: "holds"}.items():
            times = [number / 10 for number in range(80)]
            messages = [Entry("delivery", "1", "", at, at, 200 if at < lost_since else None) for at in times]

            evaluation = oracle_of([*messages, departure]).evaluate(replace(P95, metric="delivery"))

            self.assertEqual(evaluation.result, expected)

    def test_a_threshold_case_counts_the_statuses_of_retried_tries(self):
        step = Step("shop", "list", "read", timeout=10, retries=3, backoff=0.1, checks=(), pause_after=0)
        workflow = Workflow("shop", {}, (step,), graceful_stop=0, stop=8, lowest_rate=1)
        case = Case(0, (workflow,), (), Latencies(0.01, 0.1, 0), ())
        log = [Try(at, "shop/list", "1-0", outcome, 0.01, 0.01) for at, outcome in enumerate(["error"] * 3 + ["ok"])]

        oracle = Oracle(case, log, stall=0)

        self.assertEqual(oracle.evaluate(NO_503).result, "fails")
        self.assertEqual(oracle.evaluate(ERROR_RATE).result, "holds")


class ExitCodes(TestCase):
    def test_only_a_code_that_contradicts_the_log_is_a_problem(self):
        for expected, wrong_codes in {"fails": [0], "holds": [99, 115], "unclear": []}.items():
            for code in (0, 99, 115):
                found = CaseResult()

                check_exit_code(found, expected, code, {}, is_healthy=True)

                self.assertEqual(bool(found.problems), code in wrong_codes, (expected, code))
                self.assertEqual(found.counts["healthy not passed"], code != 0)


class GeneratedJourneys(TestCase):
    def setUp(self):
        self.cases = [generate_journey(seed) for seed in range(1000)]

    def test_each_fault_occurs(self):
        kinds = {case.behavior.fault.kind for case in self.cases if case.behavior.fault}

        self.assertEqual(kinds, set(get_args(FaultKind)))

    def test_each_pair_of_features_meets_healthy_and_faulty_targets(self):
        for pair in combinations(["vus", "oauth", "retry", "warmup", "has_login", "chat", "think_time"], 2):
            cases = [case for case in self.cases if all(getattr(case.journey, feature) for feature in pair)]

            self.assertEqual({case.behavior.fault is None for case in cases}, {True, False}, pair)
