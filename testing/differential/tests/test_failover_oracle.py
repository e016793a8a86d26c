from dataclasses import replace
from unittest import TestCase

from ..failover.case import RATE, VUS, Case, Fault, Language, Load, Moment, Phase, Placement, Role, generate
from ..failover.gaps import compare_gaps
from ..failover.holes import find_holes
from ..failover.rules import account_problems, ending_problems, identity_problems, recovery_problems
from ..failover.target import Entry, entries_of
from ..failover.trial import Observation, Victim

KILL = Fault(Role.WORKER, Moment.LOAD)
CASE = Case(0, Language.K6, (Phase("first", Load.RATE, 8),), Placement.WORKERS, (1, 1), None, KILL)
DRAINED = replace(CASE, fault=replace(KILL, is_drain=True))


def arrivals(lost_from=8, lost_until=8):
    """Workers a and b take turns, until b stops and a later takes over."""
    log = []
    for number in range(8 * RATE):
        at = number / RATE
        if number % 2 == 0 or at >= lost_until:
            log.append(Entry(at, "first", 0, "a"))
        elif at < lost_from:
            log.append(Entry(at, "first", 1, "b"))
    return log


def vus(*periods):
    """All VUs but one send for 8 s. Each period adds a connection."""
    log = []
    for connection, (start, end) in enumerate([(0, 8)] * (VUS - 1) + list(periods)):
        log += [Entry(tick / 5, "first", connection, "a") for tick in range(start * 5, end * 5 + 1)]
    return entries_of(log, "first")


def observation(log, exit_code=0, **summary):
    return Observation(log, Victim("b", 2), 0, exit_code, {"verdict": "inconclusive", **summary})


def gap(start, end, worker="b", workflow="first"):
    return {"workflow": workflow, "from_ms": start * 1000, "to_ms": end * 1000, "worker": worker, "cause": "moved"}


def account(lost=0, **changes):
    amounts = {"planned": 160, "done": 160 - lost, "iterations": 160 - lost, "cut": 0, "missing": lost}
    causes = [{"cause": "worker_lost", "amount": lost}]
    return [{"workflow": "first", "unit": "iterations", "causes": causes, **amounts, **changes}]


class Holes(TestCase):
    def holes(self, load, log, fault_at=2):
        holes = find_holes(Phase("first", load, 8), log, fault_at)
        return [(round(hole.start, 2), round(hole.end, 2)) for hole in holes]

    def test_a_part_of_a_rate_leaves_a_hole(self):
        self.assertEqual(self.holes(Load.RATE, arrivals(2, 5)), [(1.95, 5.05)])
        self.assertEqual(self.holes(Load.RATE, arrivals(2)), [(1.95, 8)])

    def test_late_arrivals_leave_no_hole(self):
        log = [replace(entry, at=3) if 2 < entry.at < 3 else entry for entry in arrivals()]

        self.assertEqual(self.holes(Load.RATE, log), [])

    def test_a_short_phase_has_lost_only_load_after_the_fault(self):
        log = arrivals()[3 * RATE :]

        self.assertEqual(self.holes(Load.RATE, log, fault_at=0), [(0, 3)])
        self.assertEqual(self.holes(Load.RATE, log, fault_at=8), [(7.95, 11)])
        self.assertEqual(self.holes(Load.RATE, log, fault_at=2.99), [(7.94, 10.99)])

    def test_one_vu_leaves_a_hole_until_it_is_replaced(self):
        for load in (Load.LOOPING, Load.ITERATIONS):
            self.assertEqual(self.holes(load, vus((0, 2), (5, 8))), [(2, 5)])

    def test_only_a_vu_with_fixed_iterations_may_end_early(self):
        self.assertEqual(self.holes(Load.LOOPING, vus((0, 2))), [(2, 8)])
        self.assertEqual(self.holes(Load.ITERATIONS, vus((0, 2))), [])


class Gaps(TestCase):
    def problems(self, log, *gaps):
        return compare_gaps(CASE, observation(log, gaps=gaps)).problems

    def test_a_gap_may_be_off_by_less_than_a_second(self):
        self.assertFalse(self.problems(arrivals(2, 5), gap(1.2, 5)))

    def test_a_wrong_start_length_or_worker_is_found(self):
        for wrong in (gap(3.1, 6.1), gap(2, 6.2), gap(2, 2.1), gap(2, 5, worker="a")):
            self.assertTrue(self.problems(arrivals(2, 5), wrong), wrong)

    def test_a_held_on_start_does_not_shift_the_schedule(self) -> None:
        sent = [replace(entry, at=max(entry.at, 2)) for entry in arrivals(0)]
        log = [Entry(0, "on_start", 1, "b"), *sent]

        self.assertFalse(self.problems(log, gap(2, 8)))
        for wrong in (gap(0.8, 8), gap(3.2, 8), gap(2, 10)):
            self.assertTrue(self.problems(log, wrong), wrong)
        self.assertTrue(self.problems(log))

    def test_only_a_short_hole_may_go_unreported(self):
        self.assertFalse(self.problems(arrivals(2, 2.7)))
        self.assertTrue(self.problems(arrivals(2, 3.2)))

    def test_a_smooth_handover_allows_only_a_short_gap_at_its_time(self):
        self.assertFalse(self.problems(arrivals(3, 3), gap(3, 3.1)))
        self.assertTrue(self.problems(arrivals(3, 3), gap(3, 5)))
        self.assertTrue(self.problems(arrivals(3, 3), gap(6, 6.1)))

    def test_the_gap_of_a_teardown_lasts_until_it_runs_again(self):
        log = [Entry(1.9, "teardown", 0, "b"), Entry(5, "teardown", 1, "a")]

        self.assertFalse(self.problems(log, gap(2, 5, workflow="teardown")))
        self.assertTrue(self.problems(log, gap(2, 3, workflow="teardown")))


class Rules(TestCase):
    def test_each_phase_must_reach_the_target(self):
        log = [Entry(at, phase, at, "a") for at, phase in enumerate(["setup", "first", "teardown"])]

        self.assertFalse(list(ending_problems(CASE, observation(log, account=[]))))
        for skipped in log:
            rest = [entry for entry in log if entry != skipped]
            self.assertTrue(list(ending_problems(CASE, observation(rest, account=[]))))

    def test_only_a_large_loss_may_be_inconclusive(self):
        log = [Entry(at, phase, at, "a") for at, phase in enumerate(["setup", "first", "teardown"])]

        self.assertFalse(list(ending_problems(CASE, observation(log, 115, account=account(30)))))
        self.assertTrue(list(ending_problems(CASE, observation(log, 115, account=account(3)))))

    def test_load_resumes_after_a_kill_and_continues_during_a_drain(self):
        self.assertFalse(list(recovery_problems(CASE, observation(arrivals(2, 5)))))
        self.assertTrue(list(recovery_problems(CASE, observation(arrivals(2)))))
        self.assertTrue(list(recovery_problems(DRAINED, observation(arrivals(2, 5)))))

    def test_the_account_must_fit_the_log(self):
        log = arrivals(2, 5)

        self.assertFalse(list(account_problems(CASE, observation(log, account=account(35)))))
        self.assertTrue(list(account_problems(DRAINED, observation(log, account=account(35)))))
        for wrong in (account(29), account(30, done=100), account(30, causes=[]), []):
            self.assertTrue(list(account_problems(CASE, observation(log, account=wrong))), wrong)

    def test_one_request_more_than_planned_is_found(self):
        seen = observation([*arrivals(), Entry(4, "first", 2, "a")], account=account())

        self.assertIn("the plan allows 160", next(account_problems(CASE, seen)))

    def test_a_looping_vu_may_lack_only_the_request_of_an_interrupted_iteration(self):
        case = replace(DRAINED, phases=(Phase("first", Load.LOOPING, 8),))
        log = vus((0, 8))
        looping = account(unit="vu_seconds", planned=VUS * 8, done=VUS * 8, iterations=len(log) + 1)

        self.assertFalse(list(account_problems(case, observation(log, account=looping, totals={"iterations_cut": 1}))))
        self.assertTrue(list(account_problems(case, observation(log, account=looping, totals={"iterations_cut": 0}))))

    def test_only_a_killed_worker_may_repeat_an_iteration(self):
        seen = observation([Entry(at, "first", at, "a", {"vu": "1", "iteration": "0"}) for at in (1, 3)])

        self.assertFalse(list(identity_problems(CASE, seen)))
        self.assertTrue(list(identity_problems(DRAINED, seen)))

    def test_a_worker_index_stays_below_the_count(self):
        log = [Entry(0, "first", 0, "a", {"worker_index": index, "worker_count": "2"}) for index in "012"]

        self.assertFalse(list(identity_problems(CASE, observation(log[:2]))))
        self.assertTrue(list(identity_problems(CASE, observation(log))))


class Cases(TestCase):
    def test_200_cases_hit_each_role_in_both_ways_in_each_language(self):
        cases = map(generate, range(200))

        self.assertEqual(len({(case.language, case.fault.role, case.fault.is_drain) for case in cases}), 18)
