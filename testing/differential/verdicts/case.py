"""A test and the behavior of its target. Times are in seconds."""

from dataclasses import dataclass
from typing import Literal, Optional

Json = dict[str, object]
Misbehavior = Literal["hang", "hang_after_headers", "reset", "truncate", "slow", "error"]
CheckKind = Literal["status", "body", "latency"]

TIMES = ("latency", "service_time", "first_byte", "iteration_duration")
CHECKED_LATENCY = 1.2
CONDITIONS: dict[CheckKind, str] = {
    "status": "status == 200",
    "body": 'body.contains("fine")',
    "latency": f"latency < {round(CHECKED_LATENCY * 1000)}ms",
}


def ms(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


@dataclass(frozen=True)
class Step:
    workflow: str
    name: str
    tag: str
    timeout: float
    retries: int
    backoff: float
    checks: tuple[CheckKind, ...]
    pause_after: float

    @property
    def full_name(self) -> str:
        return f"{self.workflow}/{self.name}"

    def written(self) -> list[Json]:
        url = f"/{self.full_name}?${{vu.id}}-${{vu.iteration}}"
        request: Json = {"name": self.name, "get": url, "timeout": ms(self.timeout), "tags": {"kind": self.tag}}
        if self.retries:
            request["retry"] = {"times": self.retries, "backoff": ms(self.backoff)}
        if self.checks:
            # Only the check of latency can fail on a good response. With `warn`, it does not fail the request.
            request["check"] = [{"name": it, "expect": CONDITIONS[it], "warn": it == "latency"} for it in self.checks]
        return [request, {"pause": ms(self.pause_after)}] if self.pause_after else [request]


@dataclass(frozen=True)
class Workflow:
    name: str
    load: Json
    steps: tuple[Step, ...]
    graceful_stop: float
    # Time at which running iterations are cut.
    stop: float
    # Iterations per second with a healthy target, when the load is lowest.
    lowest_rate: float

    def written(self) -> Json:
        steps = [part for step in self.steps for part in step.written()]
        return {"load": self.load, "graceful_stop": ms(self.graceful_stop), "steps": steps}


@dataclass(frozen=True)
class Scope:
    workflow: Optional[str] = None
    steps: tuple[str, ...] = ()
    tag: Optional[str] = None
    during: Optional[tuple[float, float]] = None

    def selects(self, step: Step) -> bool:
        is_listed = not self.steps or step.full_name in self.steps
        return is_listed and self.workflow in (None, step.workflow) and self.tag in (None, step.tag)


@dataclass(frozen=True)
class Threshold:
    metric: str
    aggregate: str
    # A time, a count, or the share that may fail, also for `checks`.
    limit: float
    scope: Scope
    is_minimum: bool = False
    status: Optional[int] = None
    check: Optional[CheckKind] = None

    @property
    def expression(self) -> str:
        if self.metric in TIMES:
            return f"{self.metric}.{self.aggregate} < {ms(self.limit)}"
        if self.aggregate == "count":
            return f"{self.metric}.count {'>=' if self.is_minimum else '<'} {self.limit:.0f}"
        return f"checks > {1 - self.limit:.0%}" if self.metric == "checks" else f"failed < {self.limit:.0%}"

    def written(self) -> Json:
        scope = self.scope
        keys: Json = {
            "expect": self.expression,
            "workflow": scope.workflow,
            "step": list(scope.steps),
            "tags": scope.tag and {"kind": scope.tag},
            "during": scope.during and "..".join(map(ms, scope.during)),
            "status": self.status and str(self.status),
            "check": self.check,
        }
        return {key: value for key, value in keys.items() if value}


@dataclass(frozen=True)
class Fault:
    """A misbehavior of the target. It affects the tries that meet all conditions."""

    kind: Misbehavior
    delay: float
    since: float
    until: float
    # Tries in the last second.
    above: int
    step: Optional[str]
    every: int
    # Retries of an affected request are affected too.
    is_lasting: bool


@dataclass(frozen=True)
class Latencies:
    """Log-normal times of good responses, with a share of much slower ones."""

    median: float
    sigma: float
    tail_share: float
    longest: float = 0.7


@dataclass(frozen=True)
class Case:
    seed: int
    workflows: tuple[Workflow, ...]
    thresholds: tuple[Threshold, ...]
    latencies: Latencies
    faults: tuple[Fault, ...]

    def __str__(self) -> str:
        thresholds = ", ".join(threshold.expression for threshold in self.thresholds)
        faults = ", ".join(f"{fault.kind} from {fault.since:.1f} s" for fault in self.faults)
        return f"threshold case, {thresholds}; target: {faults or 'healthy'}"

    def written(self, port: int) -> Json:
        return {
            "target": f"http://127.0.0.1:{port}",
            "workflows": {workflow.name: workflow.written() for workflow in self.workflows},
            "thresholds": [threshold.written() for threshold in self.thresholds],
        }
