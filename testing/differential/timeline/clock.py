"""Finds test time in the target's log, without looking at the report."""

import math
from dataclasses import dataclass

from .case import Action, Case
from .trial import Observation


@dataclass(frozen=True)
class Clock:
    """Its fields are on the clock of the log."""

    started_at: float
    paused_at: float = math.inf
    resumed_at: float = math.inf

    @staticmethod
    def of(case: Case, seen: Observation) -> "Clock":
        """The steady workflow starts with the load, and is silent only while the job is paused."""
        arrivals = [entry.at for entry in seen.entries_of(case.workflows[0].name)]
        if Action.RESUME not in seen.actions:
            return Clock(arrivals[0])

        asked_at = seen.actions[Action.RESUME].began_at
        paused_at = max(at for at in arrivals if at < asked_at)
        return Clock(arrivals[0], paused_at, min((at for at in arrivals if at >= asked_at), default=asked_at))

    @property
    def paused_seconds(self) -> float:
        return self.resumed_at - self.paused_at if math.isfinite(self.paused_at) else 0

    def test_time(self, at: float) -> float:
        if at <= self.paused_at:
            return at - self.started_at
        return max(at, self.resumed_at) - self.paused_seconds - self.started_at
