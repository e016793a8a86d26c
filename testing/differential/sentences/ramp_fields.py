"""Checks the typed fields of `ramp` in the summary."""

import math
import re
from collections.abc import Callable

from ..reports import Json
from .case import Unit, Workflow
from .claims import Evidence, FalseClaim, Judgment, judge, parse_step, require, require_within
from .limits import sustained_iterations, sustained_requests, true_limit
from .log import success_percentile
from .ramp_text import RampReader
from .tolerances import LIMIT_FRACTION, SUSTAINED_SECONDS, THROUGHPUT_FRACTION, USERS_FRACTION

ABOVE_TRUTH = "limit: at most 5% above the truth"
ABOVE_SUSTAINED = "limit: sustained by the target"
OUTAGE_AS_LIMIT = "limit: not an outage"
# A single false statement of these kinds fails the suite.
STRICT_KINDS = (ABOVE_TRUTH, ABOVE_SUSTAINED, OUTAGE_AS_LIMIT)
# The number of users has one decimal.
ROUNDING_MARGIN = 0.1


class RampFields:
    def __init__(self, evidence: Evidence, ramp: Json) -> None:
        self.evidence = evidence
        self.case = evidence.case
        self.log = evidence.log
        self.ramp = ramp
        self.reader = RampReader(evidence, ramp["text"])
        self.holds: float = ramp["holds"] or 0
        self.true_limit = true_limit(self.case)

    def judgments(self) -> list[Judgment]:
        ramp = self.ramp
        checks: list[tuple[str, object, Callable[[], None]]] = [
            ("limit: same as the text", True, self.check_text),
            (ABOVE_TRUTH, self.holds and self.true_limit is not None, self.check_true_limit),
            (ABOVE_SUSTAINED, self.holds, self.check_sustained),
            (OUTAGE_AS_LIMIT, self.case.outages, self.check_outage_is_no_limit),
            ("limit: failing load", ramp["fails"], self.check_failing_load),
            ("limit: failing step", ramp.get("step"), self.check_step),
            ("limit: requests per second", ramp.get("requests_per_second"), self.check_request_rate),
            ("limit: users", ramp.get("users"), self.check_users),
            ("limit: search command", ramp.get("search_command"), self.check_search_command),
        ]
        return [judge(kind, str(ramp), check) for kind, applies, check in checks if applies]

    def limit_error(self) -> float | None:
        """The fraction by which the stated limit is above the true one, if the ramp has crossed that."""
        if not self.holds or not self.true_limit or self.true_limit >= self.case.peak:
            return None
        return self.holds / self.true_limit - 1

    def check_text(self) -> None:
        require(self.ramp["unit"] == self.case.unit, f"the unit is {self.case.unit}")
        # The text shows a rate from 100/s on without decimals.
        require(abs(self.reader.holds - self.holds) <= 0.5, f"the text says {self.reader.holds}")

    def check_true_limit(self) -> None:
        assert self.true_limit is not None
        require(self.holds <= self.true_limit * (1 + LIMIT_FRACTION), f"the true limit is {self.true_limit:.1f}")

    def check_sustained(self) -> None:
        requests = sustained_requests(self.log, self.case.steps)
        require(self.ramp.get("requests_per_second", 0) <= requests, f"it sustained {requests:.1f} requests/s")
        if self.case.unit == Unit.RATE:
            iterations = sustained_iterations(self.log, self.case.workflows_in(Unit.RATE))
            require(self.holds <= iterations, f"it sustained {iterations:.1f} iterations/s")

    def check_outage_is_no_limit(self) -> None:
        if self.ramp.get("ended") != "limit":
            return
        failing = self.ramp["fails"] or self.case.peak
        limit = self.true_limit or math.inf
        is_overloaded = self.case.load_at(self.reader.times_of(failing, failing)[1]) >= limit or failing >= limit
        require(is_overloaded, f"the target had an outage, and its true limit is {limit:.1f}")

    def check_failing_load(self) -> None:
        require(self.ramp["fails"] >= self.holds, "the failing load is below the one that passed")
        start, end = self.reader.times_of(self.ramp["fails"], self.ramp["fails"])
        has_failed = self.reader.has_slow_second(start, end) or self.reader.has_failure(start, end)
        require(has_failed, f"the thresholds passed in each second from {start:.1f} to {end:.1f} s")

    def check_step(self) -> None:
        troubles = [*self.case.incidents, *filter(None, [self.case.bottleneck])]
        troubled = sorted({step for trouble in troubles for step in trouble.steps})
        require(parse_step(self.ramp["step"]) in troubled, f"the target had troubles only in {troubled}")

    def check_request_rate(self) -> None:
        levels = self.case.levels_at(self.holds)
        rates = [
            sum(self.iteration_rate(flow, level, *time) * len(flow.steps) for flow, level in levels.items())
            for time in self.times_at_limit()
        ]
        # The medians leave out the queue of a target that is at its limit.
        rates.append(min(*rates, sustained_requests(self.log, self.case.steps)))
        require_within("the request rate at that load", self.ramp["requests_per_second"], rates, THROUGHPUT_FRACTION)

    def check_users(self) -> None:
        """The users of the workflows with another unit may or may not count."""
        levels = self.case.levels_at(self.holds)
        counts = [
            sum(self.user_count(workflow, levels[workflow], *time) for workflow in workflows)
            for workflows in (self.case.workflows_in(self.case.unit), self.case.workflows)
            for time in self.times_at_limit()
        ]
        fraction = USERS_FRACTION if self.case.unit == Unit.RATE else 0
        require_within("the number of users at that load", self.ramp["users"], counts, fraction, ROUNDING_MARGIN)

    def times_at_limit(self) -> list[tuple[float, float]]:
        """The times whose latencies may stand for the stated load. A staircase may never send that load itself."""
        reached = max(self.case.time_reaching(self.holds), SUSTAINED_SECONDS)
        exceeded = max(self.case.time_exceeding(self.holds), SUSTAINED_SECONDS)
        return [(0, exceeded), (reached - SUSTAINED_SECONDS, exceeded), (exceeded - SUSTAINED_SECONDS, exceeded)]

    def iteration_rate(self, workflow: Workflow, level: float, start: float, end: float) -> float:
        return level if workflow.unit == Unit.RATE else level / self.iteration_seconds(workflow, start, end)

    def user_count(self, workflow: Workflow, level: float, start: float, end: float) -> float:
        """By Little's law, the iterations in progress are their rate times their duration."""
        return level if workflow.unit == Unit.VUS else level * self.iteration_seconds(workflow, start, end)

    def iteration_seconds(self, workflow: Workflow, start: float, end: float) -> float:
        """Medians leave out an outage or a spike, which says nothing about the load."""
        latencies = [success_percentile(50)(self.log.arrivals([step], start, end)) for step in workflow.steps]
        return workflow.think_time + sum(latency or self.case.latency for latency in latencies)

    def check_search_command(self) -> None:
        command = re.search(
            r"\bcapacity (?:test\.\w+|locustfile\.py) .*--max-rate (\d+)/s", self.ramp["search_command"]
        )
        if command is None:
            raise FalseClaim("this is not a capacity search of the test")

        sustained = sustained_iterations(self.log, self.case.workflows[:1]) * (1 - THROUGHPUT_FRACTION)
        lowest = self.holds if self.case.unit == Unit.RATE else sustained
        require(int(command[1]) >= lowest, f"the search would end below {lowest:.1f}/s, which the target can take")
