"""What the target has recorded, and statistics of it. Times are seconds since the first request."""

import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from statistics import fmean

from .behavior import OK

# These stand for the status of a request whose client left before the response.
TIMED_OUT = 0
INTERRUPTED = -1


@dataclass
class Entry:
    step: str
    arrived: float
    ended: float
    status: int
    timings: dict[str, float] = field(default_factory=dict)

    @property
    def seconds(self) -> float:
        return self.ended - self.arrived

    @property
    def has_failed(self) -> bool:
        return self.status not in (OK, INTERRUPTED)


@dataclass(frozen=True)
class Scrape:
    at: float
    values: dict[str, float]


@dataclass(frozen=True)
class Stall:
    """A time in which the target itself had to wait for the machine."""

    at: float
    seconds: float


@dataclass
class Log:
    entries: list[Entry] = field(default_factory=list)  # In the order of arrival.
    scrapes: list[Scrape] = field(default_factory=list)
    stalls: list[Stall] = field(default_factory=list)

    def arrivals(self, steps: Collection[str], start: float = 0, end: float = math.inf) -> list[Entry]:
        return [entry for entry in self.entries if start <= entry.arrived < end and entry.step in steps]

    def success_ends(self, steps: Collection[str]) -> list[float]:
        return sorted(entry.ended for entry in successes(self.arrivals(steps)))

    def throughput(self, steps: Collection[str], start: float, end: float) -> float:
        """Successful responses per second."""
        return sum(start <= ended < end for ended in self.success_ends(steps)) / (end - start)

    def stalls_between(self, start: float, end: float) -> list[float]:
        return [stall.seconds for stall in self.stalls if stall.at < end and stall.at + stall.seconds > start]


# A statistic is None for requests that say nothing about it.
Statistic = Callable[[Sequence[Entry]], float | None]


def successes(entries: Sequence[Entry]) -> list[Entry]:
    return [entry for entry in entries if entry.status == OK]


def percentile(entries: Sequence[Entry], percent: float) -> float | None:
    latencies = sorted(entry.seconds for entry in entries)
    return latencies[max(0, math.ceil(len(latencies) * percent / 100) - 1)] if latencies else None


def success_percentile(percent: float) -> Statistic:
    return lambda entries: percentile(successes(entries), percent)


def mean_latency(entries: Sequence[Entry]) -> float | None:
    return mean([entry.seconds for entry in entries])


def mean_success_latency(entries: Sequence[Entry]) -> float | None:
    return mean_latency(successes(entries))


def mean_timing(name: str) -> Statistic:
    return lambda entries: mean([entry.timings[name] for entry in entries if name in entry.timings])


def error_rate(entries: Sequence[Entry]) -> float | None:
    return mean([entry.has_failed for entry in entries if entry.status != INTERRUPTED])


def mean(values: Sequence[float]) -> float | None:
    return fmean(values) if values else None
