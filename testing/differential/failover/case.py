"""Draws a test, a cluster, and a fault from a seed."""

from dataclasses import dataclass
from enum import StrEnum
from random import Random

from ..nodes import LEASE_SECONDS, Python, Role, Topology, Worker

RATE = 20
VUS = 6
PAUSE_SECONDS = 0.2
DATACENTERS = ("eu", "us")
# With this value, the first 24 cases, which CI runs, have a wide variety of faults.
SALT = 407


class Language(StrEnum):
    YAML = "YAML"
    K6 = "k6"
    LOCUST = "Locust"


class Load(StrEnum):
    RATE = "arrival rate"
    LOOPING = "looping VUs"
    ITERATIONS = "fixed iterations"


class Placement(StrEnum):
    NONE = "none"
    WORKERS = "--workers"
    CORES = "--cores"
    ALL = "all datacenters"
    COUNT = "any two datacenters"
    SPLIT = "named datacenters"


class Moment(StrEnum):
    UNSUBMITTED = "before the submission"
    ACCEPTED = "after the acceptance"
    SETUP = "during setup"
    LOAD = "during load"
    BETWEEN = "between phases"
    TEARDOWN = "during teardown"


@dataclass(frozen=True)
class Fault:
    role: Role
    moment: Moment
    is_drain: bool = False
    is_sole: bool = False  # No other node can take over, so the node restarts.
    outage_seconds: float = 0  # Until that restart.
    load_seconds: float = 0  # How much load the log must show before a fault during load.
    needs_lease: bool = False  # No node can prove the worker's death, as if it had its own machine.

    @property
    def kills_worker(self) -> bool:
        return self.role == Role.WORKER and not self.is_drain

    def __str__(self) -> str:
        action = "drained" if self.is_drain else "killed"
        if self.is_sole:
            return f"sole {self.role} {action} and restarted"
        return f"one {self.role} {action}{' on its own machine' if self.needs_lease else ''}"


@dataclass(frozen=True)
class Phase:
    """A workflow with steady load, whose iterations send one request each."""

    name: str
    load: Load
    seconds: int  # Fixed iterations take about this long.

    @property
    def iterations(self) -> int:
        """The planned number, which looping VUs reach only if responses take no time."""
        return RATE * self.seconds if self.load == Load.RATE else VUS * round(self.seconds / PAUSE_SECONDS)


@dataclass(frozen=True)
class Case:
    seed: int
    language: Language
    phases: tuple[Phase, ...]
    placement: Placement
    worker_cores: tuple[int, ...]  # In each datacenter. `--workers` and `--cores` ask for exactly these.
    extra_worker: Python | None
    fault: Fault

    @property
    def datacenters(self) -> tuple[str, ...]:
        has_several = self.placement in (Placement.ALL, Placement.COUNT, Placement.SPLIT)
        return DATACENTERS if has_several else DATACENTERS[:1]

    @property
    def workers(self) -> list[Worker]:
        workers = [
            Worker(f"{datacenter}-worker-{number}", datacenter, cores)
            for datacenter in self.datacenters
            for number, cores in enumerate(self.worker_cores)
        ]
        if self.extra_worker:
            workers.append(Worker("extra-worker", DATACENTERS[0], 1, self.extra_worker))
        return workers

    @property
    def topology(self) -> Topology:
        """Only the group that loses a node for good has three voters."""
        replicated = frozenset() if self.fault.is_sole else frozenset([self.fault.role])
        return Topology(self.datacenters, tuple(self.workers), replicated, self.fault.needs_lease)

    @property
    def may_lack_workers(self) -> bool:
        """Whether the fault can leave too few workers for the job's first placement."""
        is_early = self.fault.moment in (Moment.UNSUBMITTED, Moment.ACCEPTED)
        loses_worker = self.fault.role == Role.WORKER and not self.fault.is_sole
        has_spare = self.extra_worker == Python.USABLE
        return self.placement == Placement.WORKERS and is_early and loses_worker and not has_spare

    def dimensions(self) -> list[str]:
        return [
            f"language: {self.language}",
            f"load: {self.phases[0].load}",
            f"placement: {self.placement}",
            f"cores: {'+'.join(map(str, self.worker_cores))}",
            f"extra worker: {self.extra_worker or 'none'}",
            f"fault: {self.fault}",
            f"moment: {self.fault.moment}",
        ]


def generate(seed: int) -> Case:
    random = Random(f"{SALT} {seed}")
    # Any nine seeds in a row have each load in each language.
    language = list(Language)[seed % 3]
    load = list(Load)[seed // 3 % 3]
    placement = random.choices(list(Placement), weights=[2, 5, 3, 1, 1, 1])[0]
    fault = draw_fault(random)

    worker_cores: tuple[int, ...] = random.choice([(1, 1), (1, 1), (2, 1), (1, 1, 1)])
    extra_workers = [None, None, Python.USABLE]
    if fault.role == Role.WORKER and fault.is_sole:
        worker_cores = (random.choice([1, 2]),)
        extra_workers = [None]
    if language == Language.LOCUST:
        extra_workers += [Python.MISSING, Python.MISSING, Python.FORBIDDEN]

    phases = [Phase("first", load, first_phase_seconds(language, fault))]
    if language != Language.LOCUST:
        phases.append(Phase("second", random.choice(list(Load)), 2))
    return Case(seed, language, tuple(phases), placement, worker_cores, random.choice(extra_workers), fault)


def draw_fault(random: Random) -> Fault:
    role = random.choices(list(Role), weights=[3, 1, 1])[0]
    is_worker = role == Role.WORKER
    # A cluster without a leader may refuse a job, so only a worker fails before the submission.
    moment = random.choices(list(Moment), weights=[int(is_worker), 1, 1, 5, 2, 2])[0]
    is_drain = random.random() < 0.4
    is_sole = random.random() < (0.2 if is_worker else 0.5)
    can_need_lease = is_worker and moment == Moment.LOAD and not is_drain and not is_sole

    return Fault(
        role,
        moment,
        is_drain,
        is_sole,
        outage_seconds=random.choice([0, 1, 2]),
        load_seconds=random.uniform(1, 2),
        needs_lease=can_need_lease and random.random() < 0.3,
    )


def first_phase_seconds(language: Language, fault: Fault) -> int:
    """Leaves time for interrupted load to resume, so that the log shows both ends of the gap."""
    if fault.needs_lease:
        return LEASE_SECONDS + 5
    if language == Language.LOCUST:
        return 3 if fault.moment == Moment.TEARDOWN else 8
    return 6 if fault.moment == Moment.LOAD else 3
