"""Finds holes: the periods in which the target's log lacks some or all of a phase's load.

A hole lasts from the last request of the interrupted load to its next request. The other workers keep sending in the
meantime, and may take the load over, so neither the whole log nor that of one worker has to fall silent.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import accumulate

from .case import PAUSE_SECONDS, RATE, VUS, Load, Phase
from .target import Entry

# A VU that is silent for longer than this has stopped.
SILENCE_SECONDS = 1.0
# Even the smallest share of an arrival rate sends more often than this.
ARRIVAL_SPACING_SECONDS = 0.45


@dataclass(frozen=True, order=True)
class Period:
    start: float
    end: float

    @property
    def length(self) -> float:
        return self.end - self.start


def merge_periods(periods: Iterable[Period], distance: float = 0) -> list[Period]:
    """Joins the periods that overlap, or are at most `distance` apart."""
    merged: list[Period] = []
    for period in sorted(periods):
        if merged and period.start <= merged[-1].end + distance:
            merged[-1] = Period(merged[-1].start, max(merged[-1].end, period.end))
        else:
            merged.append(period)
    return merged


def find_holes(phase: Phase, entries: Sequence[Entry], fault_at: float, hooks: Sequence[Entry] = ()) -> list[Period]:
    """Takes the entries of the phase in the order of their arrival. There must be at least one.

    `hooks` are the requests with which VUs start, which the target may hold until the fault.
    """
    start = entries[0].at
    if phase.load == Load.ITERATIONS:
        return vu_holes(entries, start, None)

    # A phase that is too short in the log may have lost its beginning, but not the time before the fault.
    start_by_end = entries[-1].at + 1 / RATE - phase.seconds
    start = min(start, max(fault_at, start_by_end))

    # While hooks are held, the schedule runs, but even a healthy worker cannot send the phase's requests.
    is_held = bool(hooks) and hooks[0].at < fault_at <= entries[0].at
    schedule_start = min(start, max(hooks[0].at, start_by_end)) if is_held else start
    schedule = Period(schedule_start, schedule_start + phase.seconds)

    if phase.load == Load.LOOPING:
        return vu_holes(entries, start, schedule.end)
    return [Period(max(start, hole.start), hole.end) for hole in arrival_holes(entries, schedule) if hole.end > start]


def arrival_holes(entries: Sequence[Entry], schedule: Period) -> list[Period]:
    missed = missed_arrivals(entries, schedule)

    holes = []
    for period in merge_periods((Period(at, at) for at in missed), ARRIVAL_SPACING_SECONDS):
        count = sum(period.start <= at <= period.end for at in missed)
        spacing = period.length / max(1, count - 1)
        holes.append(Period(max(schedule.start, period.start - spacing), min(schedule.end, period.end + spacing)))
    return holes


def missed_arrivals(entries: Sequence[Entry], schedule: Period) -> list[float]:
    """Returns the times at which the arrivals were due that never came.

    The backlog at a request is the number of arrivals that were due before it, less those that came. Late arrivals
    raise the backlog for a moment, and missed arrivals for good. So the lowest backlog from a request onward is the
    number of arrivals that were missed before it.
    """
    times = [*(entry.at for entry in entries), schedule.end]
    backlogs = [round((at - schedule.start) * RATE) - arrived for arrived, at in enumerate(times)]
    lasting_backlogs = reversed(list(accumulate(reversed(backlogs), min)))

    missed: list[float] = []
    for arrived, backlog in enumerate(lasting_backlogs):
        while len(missed) < backlog:
            missed.append(schedule.start + (arrived + len(missed)) / RATE)
    return missed


def vu_holes(entries: Sequence[Entry], start: float, end: float | None) -> list[Period]:
    """Each VU that starts fills the oldest vacancy. Without an `end`, a VU that stops may have finished its work."""
    activities = vu_activities(entries)
    vacancies = [start] * VUS + sorted(activity.end for activity in activities)
    starts = sorted(activity.start for activity in activities)
    if end is not None:
        starts += [end] * VUS

    waits = map(Period, vacancies, starts)
    return merge_periods(wait for wait in waits if wait.length > PAUSE_SECONDS)


def vu_activities(entries: Sequence[Entry]) -> list[Period]:
    """The periods in which VUs were sending. A VU is known by its connection, which Hyperscale cannot misreport."""
    requests: defaultdict[int, list[Period]] = defaultdict(list)
    for entry in entries:
        requests[entry.connection].append(Period(entry.at, entry.at))
    return [activity for times in requests.values() for activity in merge_periods(times, SILENCE_SECONDS)]
