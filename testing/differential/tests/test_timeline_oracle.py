import unittest
from dataclasses import replace
from unittest.mock import patch

from ..recording import Address, Request
from ..timeline.case import Action, Case, Count, Load, Workflow, generate
from ..timeline.rules import Comparison
from ..timeline.target import Entry, Target
from ..timeline.trial import Observation, Performed

SETUP = 3
STEADY = Workflow("steady", Load.RATE, 20, 0, 10, cores=2)
CASE = Case(0, (STEADY,), SETUP, 0, (Count("failed", "steady", 4, 8),), 4, 4, (), STEADY, 1, needs_lease=False)


def observation():
    """After the setup, the target hangs from 4 to 8 s of the load, and fails those requests."""
    log = []
    for number in range(200):
        at = SETUP + number / 20
        hangs = 80 <= number < 160
        log.append(Entry("steady", str(number % 2), at, SETUP + 8 if hangs else at, hangs, 0, f"worker-{number % 2}"))

    summary = {
        "load_started_ms": SETUP * 1000,
        "duration_ms": 10_000,
        "metrics": [{"name": "requests", "values": {"rate": 20}}],
        "thresholds": [{"value": 80}],
        "account": [{"workflow": "steady", "planned": 200, "done": 200, "cut": 0, "causes": []}],
        "gaps": [],
    }
    return Observation(log, {}, None, 0, summary, series([20] * 10, [0, 0, 0, 0, 20, 40, 60, 80, 0, 0]))


def series(sent, in_flight):
    rows = enumerate(zip(sent, in_flight, strict=True), SETUP)
    return [
        {"step": "steady/send", "at_ms": second * 1000, "length_ms": 1000, "sent": count, "in_flight": str(unfinished)}
        for second, (count, unfinished) in rows
    ]


def with_lost_worker(gap_ms):
    """One worker is killed after 1 s of load, and the spare continues its load 3 s later."""
    seen = observation()
    log = [entry for entry in seen.log if entry.worker == "worker-0" or not 4 <= entry.at < 7]
    log = [replace(entry, worker="spare") if entry.worker == "worker-1" and entry.at > 7 else entry for entry in log]
    gaps = [{"workflow": "steady", "from_ms": start, "to_ms": end} for start, end in gap_ms]

    actions = {Action.KILL_WORKER: Performed(4, 4)}
    return replace(seen, log=log, actions=actions, victim="worker-1", summary={**seen.summary, "gaps": gaps})


def subjects(seen, **summary):
    comparison = Comparison(CASE, replace(seen, summary={**seen.summary, **summary}))
    return {subject for subject, problems in comparison.problems_by_subject().items() if problems}


class TimelineOracle(unittest.TestCase):
    def test_a_true_report_passes(self):
        self.assertEqual(subjects(observation()), set())

    def test_a_window_that_counts_from_the_start_of_the_setup_is_found(self):
        self.assertEqual(subjects(observation(), thresholds=[{"value": 0}]), {"during"})

    def test_a_throughput_that_includes_the_setup_is_found(self):
        metrics = [{"name": "requests", "values": {"rate": 200 / 13}}]

        self.assertEqual(subjects(observation(), duration_ms=13_000, metrics=metrics), {"times"})

    def test_requests_that_count_as_sent_when_they_end_are_found(self):
        rows = series([20, 20, 20, 20, 0, 0, 0, 0, 100, 20], [0] * 10)

        self.assertEqual(subjects(replace(observation(), series=rows)), {"sent", "in flight"})

    def test_only_a_gap_with_the_right_times_passes(self):
        self.assertNotIn("gaps", subjects(with_lost_worker([(4200, 6900)])))
        for gaps in ([], [(4000, 4000)], [(5500, 7000)]):
            self.assertIn("gaps", subjects(with_lost_worker(gaps)), gaps)

    def test_the_cases_of_the_release_tier_have_every_action_and_load(self):
        cases = [generate(seed) for seed in range(18)]

        self.assertEqual({action for case in cases for _, action in case.actions}, set(Action))
        self.assertEqual({workflow.load for case in cases for workflow in case.workflows}, set(Load))


class SenderTest(unittest.TestCase):
    def test_a_request_keeps_its_worker_when_another_worker_reuses_the_port(self):
        target = Target(CASE)
        client, server = Address("127.0.0.1", 40_000), Address("127.0.0.1", 8000)

        for worker, is_first in (("worker-0", True), ("worker-0", False), ("worker-1", True)):
            target.respond(Request("POST", "/steady?vu=1", client, server, is_tls=False, is_first=is_first), None)
            with patch(f"{Target.__module__}.workers_by_port", return_value={client.port: worker}):
                target.identify_senders({})

        self.assertEqual([entry.worker for entry in target.log], ["worker-0", "worker-0", "worker-1"])
