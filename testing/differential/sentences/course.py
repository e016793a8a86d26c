"""Follows one statistic of some steps through the log, around the event that a sentence is about."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from statistics import median

from .case import ticks
from .claims import Evidence, FalseClaim, require
from .log import Statistic, error_rate
from .tolerances import HIGH_FACTOR, HIGH_POINTS, RISEN_FACTOR, RISEN_POINTS, TIME_SECONDS

# The level just before a rise, or just after a cold start, is that of this many seconds.
RECENT_SECONDS = 5
# A time that is shown as a whole second may be any of these offsets later.
OFFSETS = (0, 0.5, 1)


@dataclass(frozen=True)
class Course:
    evidence: Evidence
    steps: Sequence[str]
    statistic: Statistic

    def between(self, start: float, end: float) -> float | None:
        return self.statistic(self.evidence.log.arrivals(self.steps, start, end))

    def values_before(self) -> list[float]:
        """The level before the topic: since the start of the test, just recently, or apart from earlier spikes."""
        start = self.evidence.topic.start
        values = [self.between(since, end) for end in (start - 1, start) for since in (0, end - RECENT_SECONDS)]
        return known([*values, self.typical(self.previous_rise(start - TIME_SECONDS), start)])

    def typical(self, start: float, end: float) -> float | None:
        """The value of the median second."""
        values = self.by_second(start, end)
        return median(values) if values else None

    def by_second(self, start: float, end: float) -> list[float]:
        seconds = ticks(start, min(end, self.evidence.case.duration) - 1, 1)
        return known([self.between(second, second + 1) for second in seconds])

    def values_during(self) -> list[float]:
        topic = self.evidence.topic
        return known([self.between(topic.start + early, topic.end + late) for early in OFFSETS for late in OFFSETS])

    def normal(self) -> float:
        values = self.values_before()
        if not values:
            raise FalseClaim(f"{', '.join(self.steps)} had no requests before that time")
        return min(values)

    def seconds_around(self, shown: float) -> list[float]:
        """The values of each second that lies within the tolerance of a shown time."""
        starts = ticks(shown + 0.5 - TIME_SECONDS, shown + 0.5 + TIME_SECONDS, 0.5)
        return known([self.between(start - 0.5, start + 0.5) for start in starts])

    def has_risen(self, normal: float, value: float) -> bool:
        return value > (normal + RISEN_POINTS if self.statistic is error_rate else normal * RISEN_FACTOR)

    def high_from(self, normal: float) -> float:
        return normal + HIGH_POINTS if self.statistic is error_rate else normal * HIGH_FACTOR

    def require_onset(self, shown: float) -> None:
        """The statistic has risen by the end of the tolerance, and was not high before its start."""
        normal = self.normal()
        highest = max(self.seconds_around(shown), default=normal)
        subject = ", ".join(self.steps)
        require(self.has_risen(normal, highest), f"{subject} went only from {normal:.3g} to {highest:.3g} at that time")

        earliest = shown + 0.5 - TIME_SECONDS
        usual = self.between(self.previous_rise(earliest), earliest - TIME_SECONDS)
        earlier = self.between(earliest - 1, earliest)
        if usual is not None and earlier is not None:
            is_normal = earlier <= self.high_from(usual) + self.noise(earliest - 1, earliest)
            require(is_normal, f"{subject} went from {usual:.3g} to {earlier:.3g} already before {earliest:.1f} s")

    def require_higher_level(self) -> None:
        """The statistic was higher during the topic than before it."""
        normal, during = self.normal(), max(self.values_during(), default=0)
        require(self.has_risen(normal, during), f"{', '.join(self.steps)} went only from {normal:.3g} to {during:.3g}")

    def previous_rise(self, before: float) -> float:
        """The time from which the level counts as usual, because the report has already said that it rose."""
        starts = self.evidence.rise_starts(self.steps, is_about_errors=self.statistic is error_rate)
        return max((start for start in starts if start < before), default=0)

    def require_no_break(self, start: float, end: float) -> None:
        """A normal time within a rise must be short enough that the tolerances of its two edges cover it."""
        normal = self.normal()
        length = 2 * TIME_SECONDS
        for since in ticks(start + 1, end - length, 0.5):
            values = self.by_second(since, since + length)
            is_raised = not values or self.has_risen(normal, max(values))
            require(is_raised, f"it was normal from {since:.1f} to {since + length:.1f} s")

    def require_recovery(self, shown: float) -> None:
        """The statistic was still raised at the start of the tolerance, and is not high after its end."""
        normal = self.normal()
        highest = max(self.seconds_around(shown), default=normal)
        require(self.has_risen(normal, highest), f"the rise was over before {shown + 0.5 - TIME_SECONDS:.1f} s")

        latest = shown + 0.5 + TIME_SECONDS
        later = self.between(latest, latest + 1) or 0
        is_normal = later <= self.high_from(max(self.values_before())) + self.noise(latest, latest + 1)
        require(is_normal, f"it was still at {later:.3g} after {latest:.1f} s")

    def count_rises(self) -> int:
        """The number of separate times in which the statistic was above its usual level."""
        values = self.by_second(0, math.inf)
        usual = sorted(values)[len(values) // 4] if values else 0
        return sum(has_risen for has_risen, _ in groupby(self.has_risen(usual, value) for value in values))

    def noise(self, start: float, end: float) -> float:
        return 0 if self.statistic is error_rate else self.evidence.noise(start, end)


def known(values: Sequence[float | None]) -> list[float]:
    return [value for value in values if value is not None]
