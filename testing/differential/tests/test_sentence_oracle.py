"""Each checker must accept a true sentence, and reject one that differs from it in a single detail."""

import math
import unittest
from dataclasses import replace

from ..sentences import findings, ramp_text
from ..sentences.behavior import Behavior
from ..sentences.case import Case, Effect, Incident, RateLimiter, ServerPool, Stage, Timing, Unit, Workflow, ticks
from ..sentences.claims import UNKNOWN_KIND, Evidence, Judgment
from ..sentences.drawing import generate
from ..sentences.limits import true_limit
from ..sentences.log import TIMED_OUT, Entry, Log, Scrape, Stall
from ..sentences.report import NOTHING_PASSED, Review, review_report
from ..sentences.tally import Tally

STEPS = ("home", "pay")
PAY = ("pay",)
STEADY = Workflow("shop", STEPS, 0, Unit.RATE, 40, (Stage(40, 30),))
# The load is 20/s, plus 2/s for each second.
RISING = replace(STEADY, start=20, stages=(Stage(80, 30),))

HEALTHY = Case(0, "yaml", "constant", "healthy", (STEADY,), 0.05, timeout=3, latency_limit=0.3, timing=Timing.COMPLETE)
HEALTHY_RAMP = replace(HEALTHY, workflows=(RISING,))
POOL = replace(HEALTHY_RAMP, bottleneck=ServerPool(PAY, servers=2, capacity=50))
LIMITER = replace(HEALTHY_RAMP, bottleneck=RateLimiter(PAY, capacity=50, burst=3))


def troubled(*incidents, case=HEALTHY):
    return replace(case, incidents=incidents)


DOWN = troubled(Incident(Effect.DOWN, STEPS, 10, 15))
HANG = troubled(Incident(Effect.HANG, PAY, 10))
SLOWDOWN = troubled(Incident(Effect.SLOW, PAY, 10, size=0.4))
ALL_SLOW = troubled(Incident(Effect.SLOW, STEPS, 10, size=0.4))
SPIKES = troubled(Incident(Effect.SLOW, STEPS, 10, 12, 0.4), Incident(Effect.SLOW, STEPS, 20, 22, 0.4))
ONE_SPIKE = troubled(Incident(Effect.SLOW, PAY, 10, 12, 0.4))
ERRORS = troubled(Incident(Effect.ERRORS, PAY, 10, size=0.3))
COLD = troubled(Incident(Effect.SLOW, STEPS, 0, 4, 0.4))
RAMP_WITH_OUTAGE = troubled(Incident(Effect.DOWN, STEPS, 10, 15), case=HEALTHY_RAMP)

OUTAGE = "Outage at +00:10: requests of `shop/home` and `shop/pay` failed, all with status 503"
SILENCE = "Outage at +00:10: the target stopped responding to `shop/pay`"
RISE = "Latency rose at +00:10 in `shop/pay`: p95 of successful requests went from 57.0 ms to 505 ms"
SPIKE = RISE.replace("rose", "spiked") + " until +00:12"
QUEUE = (
    "Latency rose at +00:15 in `shop/pay`, at loads from 51.0/s to 80.0/s: "
    "p50 of successful requests went from 40.0 ms to 700 ms"
)
ERROR_RISE = "Errors rose at +00:10 in `shop/pay`: the error rate went from 0.0 % to 30.0 %, all with status 500"
COLD_START = "The start was slow for `shop/pay`: p95 was 505 ms for 4.0 s, and then 57.0 ms"


def evidence_of(case, *, is_machine_busy=False):
    """The log of a perfect generator, which sends all steps of an iteration at once."""
    behavior = Behavior(case)
    log = Log(stalls=[Stall(at, 0.01) for at in ticks(0, case.duration, 0.1) if is_machine_busy])
    now = 0
    while now < case.duration:
        for step in case.steps:
            reply = behavior.reply(step, now)
            status = reply.status if reply.seconds < case.timeout else TIMED_OUT
            log.entries.append(Entry(step, now, now + min(reply.seconds, case.timeout), status, reply.timings))
        now += 1 / case.load_at(now)

    for second in range(case.duration):
        in_flight = sum(entry.arrived <= second < entry.ended for entry in log.entries)
        log.scrapes.append(Scrape(second, {"pool_waiting": in_flight, "cache_entries": 500}))
    return Evidence(case, log)


class OracleTest(unittest.TestCase):
    def judge(self, evidence, text):
        return findings.judge_findings(evidence, [text + "."])

    def assert_true(self, evidence, text):
        judgments = self.judge(evidence, text)
        self.assertEqual([judgment for judgment in judgments if judgment.truth], [])
        return {judgment.kind for judgment in judgments}

    def false_kinds(self, evidence, text):
        kinds = {judgment.kind for judgment in self.judge(evidence, text) if judgment.truth}
        self.assertTrue(kinds and UNKNOWN_KIND not in kinds, f"{kinds}: {text}")
        return kinds

    def assert_table(self, table, kinds):
        """A row has a case, a true text, and changes that make it false: another case, or a replacement of words."""
        rejected = set()
        for case, text, *changes in table:
            with self.subTest(text):
                self.assert_true(evidence_of(case), text)
            for change in changes:
                with self.subTest(text, change=change):
                    if isinstance(change, Case):
                        rejected |= self.false_kinds(evidence_of(change), text)
                    else:
                        rejected |= self.false_kinds(evidence_of(case), text.replace(*change))
        self.assertEqual({kind.name for kind in kinds if "generator" not in kind.name} - rejected, set())


class FindingsTest(OracleTest):
    def test_outages(self):
        flapping = troubled(*(Incident(Effect.DOWN, PAY, at, at + 2) for at in (4, 10, 16, 22)))
        stairs = replace(STEADY, stages=(Stage(40, 5), Stage(100, 0), Stage(100, 5), Stage(10, 0), Stage(10, 20)))
        overloaded = replace(POOL, workflows=(stairs,))
        overload = "Overload at +00:07: requests of `shop/pay` no longer finished in time"

        table = [
            (DOWN, OUTAGE, ("+00:10", "+00:13"), ("503", "500"), troubled(Incident(Effect.DOWN, PAY, 10, 15))),
            (DOWN, f"{OUTAGE}. The target recovered at +00:15", ("+00:15", "+00:18")),
            (HANG, SILENCE, ("pay", "home"), troubled(Incident(Effect.DOWN, PAY, 10))),
            (HANG, f"{SILENCE}. The target did not recover before the test ended", DOWN),
            (HANG, f"{SILENCE}. None of these requests succeeded afterwards", DOWN),
            (flapping, "The charts of the steps show 1 more outage", DOWN),
            (overloaded, overload, ("+00:07", "+00:03"), troubled(Incident(Effect.HANG, PAY, 7))),
            (overloaded, f"{overload}. Requests succeeded again at +00:15", ("+00:15", "+00:20")),
        ]
        self.assert_table(table, findings.outages.KINDS)

    def test_rises(self):
        failing = troubled(*SLOWDOWN.incidents, *ERRORS.incidents)
        while_slow = "While `shop/pay` was slow from +00:10, 30.0 % of its requests failed, all with status 500"
        burst = troubled(Incident(Effect.ERRORS, PAY, 10, 14, 0.3))
        error_spike = ERROR_RISE.replace("rose", "spiked").replace("30.0 %", "30.0 % until +00:14")
        recurring = troubled(*(Incident(Effect.SLOW, STEPS, at, at + 2, 0.4) for at in (5, 12, 19)))

        table = [
            (SLOWDOWN, RISE, ("+00:10", "+00:06"), ("+00:10", "+00:14"), ("505", "800"), ("57.0", "20.0"), HEALTHY),
            (POOL, QUEUE, ("51.0/s", "40.0/s"), ("80.0/s", "60.0/s")),
            (SPIKES, SPIKE, ("+00:12", "+00:16"), ("+00:12", "+00:22"), SLOWDOWN),
            (ERRORS, ERROR_RISE, ("30.0", "45.0"), ("from 0.0", "from 10.0"), ("status 500", "timeouts")),
            (burst, error_spike, ERRORS),
            (ALL_SLOW, f"{RISE}. Latency also rose in `shop/home` during the rise at +00:10", SLOWDOWN),
            (ALL_SLOW, f"{RISE}. Latency also rose in `shop/pay` and 1 more step during the rise at +00:10", SLOWDOWN),
            (failing, f"{RISE}. {while_slow}", ("30.0", "10.0")),
            (recurring, "The charts of the steps show 1 more rise", SPIKES),
            (SPIKES, f"{SPIKE}. The spike also affected `shop/home`", ONE_SPIKE),
            (SPIKES, f"{SPIKE}. The test had 1 similar spike", ONE_SPIKE),
            (COLD, COLD_START, ("4.0 s", "9.0 s"), ("4.0 s", "1.0 s"), ("505", "200"), ("57.0", "150")),
            (COLD, f"{COLD_START}. It was also slow for `shop/home`", troubled(Incident(Effect.SLOW, PAY, 0, 4, 0.4))),
            (COLD, f"{COLD_START}. Set `warmup: 4s` to exclude that time", ("4s", "2s"), ("4s", "9s")),
        ]
        self.assert_table(table, findings.rises.KINDS)

    def test_clues(self):
        added = "Requests of `shop/pay` took 400 ms longer on average; of that, 100 % was the wait for the response"
        timing = "in `Server-Timing`, `db` went from 35.0 ms to 435 ms per response"
        steady = "A request of `shop/pay` took 50.0 ms on average; `Server-Timing` reports 35.0 ms for `db`"
        gauge = "At about +00:10, in the target's metrics, `pool_waiting` went from 4 to 20"
        plateau = "The throughput of `shop/pay` leveled off at 50.0/s while the load grew"
        unexplained = replace(SLOWDOWN, timing=Timing.WITHOUT_DELAYS)

        table = [
            (SLOWDOWN, f"{RISE}. {added}", ("400", "200"), ("the wait for the response", "spent connecting")),
            (SLOWDOWN, f"{RISE}; {timing}", ("db", "render"), ("435", "250")),
            (unexplained, f"{RISE}. No part of `Server-Timing` explains it", SLOWDOWN),
            (HEALTHY, steady, ("50.0", "90.0"), ("db", "render")),
            (SLOWDOWN, f"{RISE}. {gauge}", ("to 20", "to 60"), ("pool_waiting", "cache_entries")),
            (POOL, f"{QUEUE}. {plateau}", ("at 50.0/s", "at 60.0/s"), ("of `shop/pay`", "of `shop/home`")),
        ]
        self.assert_table(table, findings.clues.KINDS)

    def test_the_generator_is_late_only_on_a_busy_machine(self):
        text = f"{RISE}. The latencies of `shop/pay` include delays of the load generator: it waited for a core"

        self.assert_true(evidence_of(SLOWDOWN, is_machine_busy=True), text)
        self.assertEqual(self.false_kinds(evidence_of(SLOWDOWN), text), {"clue: generator's delays"})

    def test_an_unknown_sentence_is_a_problem(self):
        (judgment,) = self.judge(evidence_of(HEALTHY), "All is well")

        self.assertEqual(judgment.kind, UNKNOWN_KIND)
        self.assertTrue(judgment.truth)


class RampTextTest(OracleTest):
    def judge(self, evidence, text):
        return ramp_text.judge_ramp_text(evidence, text)

    def test_clauses(self):
        passed = "Thresholds passed up to 50.0/s"
        end = "Thresholds passed up to 79.0/s, the end of the ramp"
        spike = troubled(*ONE_SPIKE.incidents, case=HEALTHY_RAMP)
        down = troubled(Incident(Effect.DOWN, STEPS, 15), case=HEALTHY_RAMP)
        slow = troubled(Incident(Effect.SLOW, STEPS, 0, size=0.4), case=HEALTHY_RAMP)
        never_up = troubled(Incident(Effect.DOWN, STEPS, 0), case=HEALTHY_RAMP)
        from_start = "Thresholds failed from the start of the ramp: at 22.0/s latency.p95 failed"

        table = [
            (POOL, f"{passed}; above that, latency.p95 failed", ("50.0", "65.0"), ("50.0", "30.0"), LIMITER),
            (LIMITER, f"{passed}; above that, the error rate threshold failed, first in `shop/pay`", HEALTHY_RAMP),
            (
                POOL,
                "Thresholds passed up to 30.0/s; somewhere between that and 60.0/s, latency.p95 failed",
                ("60", "45"),
            ),
            (POOL, f"{passed}; above that, the target fell behind, and a queue grew", HEALTHY_RAMP),
            (LIMITER, f"{passed}; above that, more and more requests failed", HEALTHY_RAMP),
            (POOL, f"{passed}, the highest rate at which iterations finished", HEALTHY_RAMP),
            (HEALTHY_RAMP, end, ("79.0", "60.0"), spike),
            (spike, f"{end}, except briefly at 42.0/s", ("42.0", "60.0")),
            (spike, f"{end}, except in some periods from 41.0/s to 43.0/s", ("43.0", "60.0")),
            (RAMP_WITH_OUTAGE, f"{end}, except around an outage", HEALTHY_RAMP),
            (down, f"{passed}; then the target had an outage, so the ramp shows no limit", POOL),
            (slow, from_start, POOL),
            (slow, "The ramp confirmed no load; at 22.0/s latency.p95 failed", HEALTHY_RAMP),
            (never_up, "The ramp shows no limit; from 22.0/s on, the target had an outage", down),
        ]
        self.assert_table(table, ramp_text.KINDS)

    def test_the_generator_is_the_limit_only_on_a_busy_machine(self):
        for text in (
            "The load generator was the limit from the start, at 22.0/s",
            "Thresholds passed up to 50.0/s; above that, the load generator was the limit",
        ):
            self.assert_true(evidence_of(HEALTHY_RAMP, is_machine_busy=True), text)
            self.false_kinds(evidence_of(HEALTHY_RAMP), text)

    def test_missing_load_must_show_in_the_log(self):
        text = "Thresholds passed up to 50.0/s; above that, all VUs were busy"
        capped = evidence_of(HEALTHY_RAMP)
        capped.log.entries = [entry for entry in capped.log.entries if not 17 < entry.arrived < 18]

        self.assert_true(capped, text)
        self.false_kinds(evidence_of(HEALTHY_RAMP), text)


def false_kinds(case, summary, output=""):
    review = review_report(evidence_of(case), summary, output)
    return {judgment.kind for judgment in review.judgments if judgment.truth}


class RampFieldsTest(unittest.TestCase):
    RAMP = {
        "unit": "iterations_per_second",
        "holds": 49,
        "fails": 57,
        "ended": "limit",
        "users": 4.5,
        "requests_per_second": 98,
        "step": "shop/pay",
        "search_command": "hyperscale capacity test.yaml --max-rate 80/s",
        "text": "Thresholds passed up to 49.0/s; above that, latency.p95 failed",
    }

    def test_true_fields_are_accepted(self):
        self.assertEqual(false_kinds(POOL, {"ramp": self.RAMP}), set())

    def test_each_false_field_is_rejected(self):
        changes = [
            ("limit: same as the text", {"holds": 45}),
            ("limit: at most 5% above the truth", {"holds": 53}),
            ("limit: sustained by the target", {"holds": 53}),
            ("limit: failing load", {"fails": 49}),
            ("limit: failing step", {"step": "shop/home"}),
            ("limit: requests per second", {"requests_per_second": 49}),
            ("limit: users", {"users": 9}),
            ("limit: search command", {"search_command": "hyperscale capacity test.yaml --max-rate 30/s"}),
        ]
        for kind, change in changes:
            with self.subTest(kind):
                self.assertIn(kind, false_kinds(POOL, {"ramp": self.RAMP | change}))

    def test_an_outage_is_not_a_limit(self):
        ramp = self.RAMP | {"holds": 39, "fails": 42}

        self.assertIn("limit: not an outage", false_kinds(RAMP_WITH_OUTAGE, {"ramp": ramp}))
        self.assertNotIn("limit: not an outage", false_kinds(RAMP_WITH_OUTAGE, {"ramp": ramp | {"ended": "outage"}}))

    def test_nothing_passes_without_thresholds(self):
        case = replace(POOL, latency_limit=None)

        self.assertEqual(false_kinds(case, {}, "DONE: the test has no thresholds"), set())
        self.assertEqual(false_kinds(case, {}, "PASSED"), {NOTHING_PASSED})
        self.assertEqual(false_kinds(case, {"ramp": self.RAMP}), {NOTHING_PASSED})


class StagesTest(unittest.TestCase):
    ROW = {
        "from_ms": 0,
        "to_ms": 30_000,
        "rate": {"planned": 40, "actual": 40},
        "requests_per_second": 80,
        "requests": 2400,
        "failed": 400,
        "latency_us": {"count": 2400, "p50": 48_000, "p95": 57_000, "p99": 57_500},
    }

    def test_each_false_column_is_rejected(self):
        changes = [
            (set(), {}),
            ({"stage: load"}, {"rate": {"planned": 40, "actual": 30}}),
            ({"stage: throughput"}, {"requests_per_second": 70}),
            ({"stage: requests"}, {"requests": 2500}),
            ({"stage: errors"}, {"failed": 390}),
            ({"stage: percentiles"}, {"latency_us": self.ROW["latency_us"] | {"p95": 100_000}}),
        ]
        for kinds, change in changes:
            with self.subTest(change):
                self.assertEqual(false_kinds(DOWN, {"stages": [self.ROW | change]}), kinds)


class TrueLimitTest(unittest.TestCase):
    def test_steps_share_the_capacity_of_their_pool(self):
        shared = replace(POOL, bottleneck=ServerPool(STEPS, servers=4, capacity=100))

        self.assertAlmostEqual(true_limit(POOL), 50)
        self.assertAlmostEqual(true_limit(shared), 50)
        self.assertIsNone(true_limit(HEALTHY_RAMP))

    def test_looping_vus_can_queue_until_a_threshold_fails(self):
        looping = Workflow("shop", PAY, 1, Unit.VUS, 10, (Stage(100, 30),))

        # By Little's law, 50 iterations/s of 1 s of thinking and 0.3 s of waiting occupy 65 VUs.
        self.assertTrue(math.isclose(true_limit(replace(POOL, workflows=(looping,))), 65, abs_tol=2))


class TallyTest(unittest.TestCase):
    def complaints(self, kind, true, false):
        return Tally([Review([Judgment(kind, "")] * true + [Judgment(kind, "", "no")] * false)]).complaints()

    def test_a_kind_may_be_false_in_one_percent_of_its_appearances(self):
        self.assertFalse(self.complaints("latency rose", true=10, false=1))
        self.assertFalse(self.complaints("latency rose", true=198, false=2))
        self.assertTrue(self.complaints("latency rose", true=150, false=2))

    def test_a_limit_may_never_be_too_high(self):
        self.assertTrue(self.complaints("limit: at most 5% above the truth", true=500, false=1))


class DrawingTest(unittest.TestCase):
    def test_cases_are_short(self):
        for case in map(generate, range(500)):
            self.assertTrue(20 <= case.duration <= 35, case)
