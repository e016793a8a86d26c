"""A test, and the troubles of its target. Times are seconds since the start of the load."""

import math
from dataclasses import dataclass
from enum import StrEnum
from statistics import fmean

# The user's thresholds allow these fractions of slow and of failed requests.
SLOW_ALLOWED = 0.05
FAILED_ALLOWED = 0.01
# Times at which a load is sampled are this far apart.
TICK = 0.05


class Unit(StrEnum):
    """The values are those of `ramp.unit` in the summary."""

    VUS = "vus"
    RATE = "iterations_per_second"


@dataclass(frozen=True)
class Stage:
    to: int
    seconds: int


@dataclass(frozen=True)
class Workflow:
    name: str
    steps: tuple[str, ...]  # No two workflows have a step of the same name.
    think_time: float
    unit: Unit
    start: int
    stages: tuple[Stage, ...]

    @property
    def peak(self) -> int:
        return max(self.start, *(stage.to for stage in self.stages))

    @property
    def is_constant(self) -> bool:
        return all(stage.to == self.start for stage in self.stages)

    def load_at(self, time: float) -> float:
        level = self.start
        for stage in self.stages:
            if time < stage.seconds:
                return level + (stage.to - level) * max(time, 0) / stage.seconds
            time -= stage.seconds
            level = stage.to
        return level

    def mean_load(self, start: float, end: float) -> float:
        return fmean(map(self.load_at, ticks(start, end)))


@dataclass(frozen=True)
class ServerPool:
    """Servers with one queue. A request that finds the queue full gets a 503."""

    steps: tuple[str, ...]
    servers: int
    capacity: float  # Requests per second.
    queue_max: float = math.inf


@dataclass(frozen=True)
class RateLimiter:
    """A token bucket. A request that finds it empty gets a 429."""

    steps: tuple[str, ...]
    capacity: float
    burst: float


class Effect(StrEnum):
    DOWN = "outage with 503s"
    HANG = "outage with a hang"
    SLOW = "added latency"
    ERRORS = "some errors"


@dataclass(frozen=True)
class Incident:
    """A trouble that depends on the time, and not on the load."""

    effect: Effect
    steps: tuple[str, ...]
    start: float
    end: float = math.inf
    size: float = 0  # The added seconds, or the fraction of requests that fail.

    @property
    def is_outage(self) -> bool:
        return self.effect in (Effect.DOWN, Effect.HANG)


class Timing(StrEnum):
    """What the `Server-Timing` header says."""

    ABSENT = "absent"
    COMPLETE = "complete"
    WITHOUT_DELAYS = "without delays"


@dataclass(frozen=True)
class Case:
    seed: int
    language: str
    shape: str
    trouble: str
    workflows: tuple[Workflow, ...]  # Only the first may ramp alone. A second ramp is a smaller copy of it.
    latency: float  # Of a healthy request.
    timeout: float
    latency_limit: float | None  # None if the user has no thresholds.
    bottleneck: ServerPool | RateLimiter | None = None
    incidents: tuple[Incident, ...] = ()
    timing: Timing = Timing.ABSENT
    is_scraped: bool = False

    @property
    def duration(self) -> int:
        return sum(stage.seconds for stage in self.workflows[0].stages)

    @property
    def steps(self) -> tuple[str, ...]:
        return tuple(step for workflow in self.workflows for step in workflow.steps)

    @property
    def unit(self) -> Unit:
        return self.workflows[0].unit

    @property
    def outages(self) -> list[Incident]:
        return [incident for incident in self.incidents if incident.is_outage]

    def workflows_in(self, unit: Unit) -> list[Workflow]:
        return [workflow for workflow in self.workflows if workflow.unit == unit]

    def workflow_of(self, step: str) -> Workflow:
        return next(workflow for workflow in self.workflows if step in workflow.steps)

    def load_at(self, time: float) -> float:
        """The total load of the workflows that have the unit of the first."""
        return sum(workflow.load_at(time) for workflow in self.workflows_in(self.unit))

    @property
    def peak(self) -> int:
        return sum(workflow.peak for workflow in self.workflows_in(self.unit))

    @property
    def peak_end(self) -> float:
        """The time at which the load begins to fall, or ends."""
        return max(time for time in ticks(0, self.duration) if self.load_at(time) >= self.peak)

    def time_reaching(self, load: float) -> float:
        return next((time for time in ticks(0, self.peak_end) if self.load_at(time) >= load), self.peak_end)

    def time_exceeding(self, load: float) -> float:
        return self.time_reaching(math.nextafter(load, math.inf))

    def levels_at(self, load: float) -> dict[Workflow, float]:
        """The load of each workflow when the total is `load`. The ramp is extended if necessary."""
        progress = (load - self.load_at(0)) / (self.peak - self.load_at(0))
        return {flow: flow.start + progress * (flow.peak - flow.start) for flow in self.workflows}


def ticks(start: float, end: float, interval: float = TICK) -> list[float]:
    """Evenly spaced times that include `start`, and `end` if it is one of them."""
    return [start + number * interval for number in range(math.floor((end - start) / interval + 1e-6) + 1)]
