"""Finds the periods in a log in which VUs waited for far longer than usual."""

from collections import Counter
from dataclasses import dataclass

from .case import POLL_TIME, Journey
from .log import Entry

# An attempt is overdue if it takes this many seconds, and also this multiple of its step's usual time.
OVERDUE_SECONDS = 1.8
OVERDUE_FACTOR = 4


@dataclass(frozen=True)
class Period:
    start: float
    end: float

    @property
    def length(self) -> float:
        return max(0, self.end - self.start)


class Waits:
    def __init__(self, journey: Journey, attempts: list[Entry]) -> None:
        self.journey = journey
        self.attempts = attempts
        self.pages = [entry for entry in attempts if entry.step in journey.steps]
        self.usual_times = {step: self.usual_time(step) for step in {entry.step for entry in attempts}}
        self.overdue = [entry for entry in attempts if self.is_overdue(entry)]

    def usual_time(self, step: str) -> float:
        """Returns the lower quartile, which a freeze does not move."""
        if step == "poll":
            return POLL_TIME
        times = [entry.taken for entry in self.attempts if entry.step == step and entry.status]
        if len(times) < 2:
            # A single response could be the overdue one, so the pages have to show what is usual.
            times = [entry.taken for entry in self.pages if entry.status]
        return sorted(times)[len(times) // 4] if times else 0

    def is_overdue(self, entry: Entry) -> bool:
        return entry.taken > max(OVERDUE_SECONDS, OVERDUE_FACTOR * self.usual_times[entry.step])

    def shared_token_waits(self) -> list[Period]:
        """Returns the periods in which a shared token was overdue and no page was requested.

        VUs that wait for a shared token send nothing, so only their silence shows in the log.
        """
        periods = []
        for token in self.overdue:
            if token.vu == "shared":
                earlier = [page.arrival for page in self.pages if page.arrival < token.end]
                periods.append(Period(max([token.arrival, *earlier]), token.end))
        return periods

    def stalls(self, fraction: float, seconds: float) -> list[Period]:
        """Returns the periods of at least `seconds` in which at least `fraction` of the looping VUs waited."""
        journey = self.journey
        if not journey.vus:
            return []

        changes = [(entry.arrival, entry.vu, +1) for entry in self.overdue]
        changes += [(entry.end, entry.vu, -1) for entry in self.overdue]
        for wait in self.shared_token_waits():
            for vu in {page.vu for page in self.pages}:
                ends = [page.end for page in self.pages if page.vu == vu and page.end < wait.end]
                blocked_since = max(wait.start, max(ends, default=0) + journey.pause + journey.think_time)
                if blocked_since < wait.end:
                    changes += [(blocked_since, vu, +1), (wait.end, vu, -1)]

        periods = []
        open_waits: Counter[str] = Counter()
        start = None
        for time, vu, change in sorted(changes):
            open_waits[vu] += change
            waiting_vus = sum(count > 0 for name, count in open_waits.items() if name != "shared")
            is_stalled = waiting_vus >= fraction * journey.vus
            if is_stalled and start is None:
                start = time
            elif not is_stalled and start is not None:
                periods.append(Period(start, min(time, journey.duration)))
                start = None
        return [period for period in periods if period.length >= seconds]
