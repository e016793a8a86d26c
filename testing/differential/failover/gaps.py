"""Compares the gaps of a report with the holes in the target's log."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from ..nodes import Role
from .case import PAUSE_SECONDS, Case, Load, Phase
from .holes import Period, find_holes, merge_periods
from .target import Entry, entries_of
from .trial import Observation, Victim

TOLERANCE_SECONDS = 1.0


@dataclass
class GapComparison:
    problems: list[str] = field(default_factory=list)
    errors: list[float] = field(default_factory=list)  # In seconds, one for each gap.

    def add_workflow(self, name: str, gaps: list[Period], holes: list[Period], handover: Period, pause: float) -> None:
        """Each hole begins with `pause` seconds of think time, in which no load was due."""
        for gap in gaps:
            error, nearest = min((gap_error(gap, hole), hole) for hole in [*holes, handover])
            self.errors.append(error)
            if error > TOLERANCE_SECONDS:
                self.problems.append(f"{name}: a gap is reported {describe(gap)}, but logged {describe(nearest)}")

        for hole in holes:
            is_reported = any(gap_error(gap, hole) <= TOLERANCE_SECONDS for gap in gaps)
            if hole.length - pause > TOLERANCE_SECONDS and not is_reported:
                self.problems.append(f"{name}: no reported gap matches the hole {describe(hole)}")


def compare_gaps(case: Case, seen: Observation) -> GapComparison:
    comparison = GapComparison()
    gaps = seen.summary["gaps"]
    for gap in gaps:
        # A worker that is cut off from its managers stops by itself, so that gap can name any worker.
        is_cut_off = case.fault.role == Role.MANAGER and gap["cause"] in ("no_leader", "rows_late")
        lost_worker = seen.victim.name if case.fault.role == Role.WORKER else ""
        if gap["worker"] != lost_worker and not is_cut_off:
            names = f"names `{gap['worker']}`, but {seen.victim.name} was hit"
            comparison.problems.append(f"{gap['workflow']}: a gap with the cause `{gap['cause']}` {names}")

    # Gaps are in job time.
    log = [replace(entry, at=entry.at - seen.job_started_at) for entry in seen.log]
    victim = replace(seen.victim, hit_at=seen.victim.hit_at - seen.job_started_at)
    phases = {phase.name: phase for phase in case.phases}

    for name in sorted({*phases, *(gap["workflow"] for gap in gaps)}):
        phase = phases.get(name)
        entries = entries_of(log, name)
        holes = find_holes(phase, entries, victim.hit_at, entries_of(log, "on_start")) if phase and entries else []

        # The log cannot tell shards apart, so gaps that touch count as one.
        periods = [Period(gap["from_ms"] / 1000, gap["to_ms"] / 1000) for gap in gaps if gap["workflow"] == name]
        pause = PAUSE_SECONDS if phase and phase.load == Load.ITERATIONS else 0
        comparison.add_workflow(name, merge_periods(periods), holes, find_handover(phase, entries, victim), pause)
    return comparison


def find_handover(phase: Phase | None, entries: Sequence[Entry], victim: Victim) -> Period:
    """The period in which the victim's work changed hands, where a gap can be right although the log has no hole."""
    victim_times = [entry.at for entry in entries if entry.worker == victim.name]

    # Load with a schedule has a hole unless it moved without a delay.
    if phase and phase.load != Load.ITERATIONS and entries:
        moved_at = max(victim_times, default=entries[0].at)
        return Period(moved_at, moved_at)

    # Other work waits until a new VU continues it, or until the remaining VUs have finished it.
    start = max(victim_times, default=victim.hit_at)
    old_connections = {entry.connection for entry in entries if entry.at <= start}
    later = [entry for entry in entries if entry.at > start]
    resumed = [entry.at for entry in later if entry.connection not in old_connections]
    return Period(start, min(resumed, default=later[-1].at if later else start))


def gap_error(gap: Period, hole: Period) -> float:
    return max(abs(gap.start - hole.start), abs(gap.length - hole.length))


def describe(period: Period) -> str:
    return f"at {period.start:.2f} s for {period.length:.2f} s"
