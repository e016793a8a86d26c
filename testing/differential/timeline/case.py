"""Draws a test, the target's troubles, and a sequence of commands and faults from a seed."""

import math
from dataclasses import dataclass
from enum import StrEnum
from random import Random

from ..nodes import LEASE_SECONDS, Role, Topology, Worker
from ..reports import Json

DATACENTER = "eu"
# The job runs on all workers but one, which is the spare.
WORKERS = 3
THINK_SECONDS = 0.2
# Long enough that some requests are in flight from a window before a moment until a window after it.
TROUBLE_SECONDS = 4
# An election, and the command that has waited for it, take up to this long.
ELECTION_SECONDS = 5


class Load(StrEnum):
    RATE = "arrival rate"
    RAMP = "ramping rate"
    LOOPING = "looping VUs"


class Action(StrEnum):
    PAUSE = "pause"
    RESUME = "resume"
    SCALE = "scale"
    KILL_WORKER = "kill a worker"
    DRAIN_WORKER = "drain a worker"
    KILL_LEADER = "kill the leader"
    KILL_OWNER = "kill the owner"


@dataclass(frozen=True)
class Workflow:
    """Each iteration sends one request, whose path is the workflow's name."""

    name: str
    load: Load
    level: int  # Iterations per second, or VUs. A ramp rises from half of that.
    start: float
    seconds: int
    cores: int  # Each worker has one.

    @property
    def end(self) -> float:
        return self.start + self.seconds

    def planned_until(self, test_time: float) -> float:
        """Iterations or VU-seconds, without scaling."""
        elapsed = min(max(test_time - self.start, 0), self.seconds)
        if self.load == Load.RAMP:
            return self.level * elapsed * (2 + elapsed / self.seconds) / 4
        return self.level * elapsed

    def as_yaml(self) -> Json:
        steps: list[Json] = [{"name": "send", "post": f"/{self.name}?vu=${{vu.id}}"}]
        rate = f"{self.level}/s"
        duration = f"{self.seconds}s"

        load: Json
        if self.load == Load.LOOPING:
            load = {"vus": self.level, "duration": duration}
            steps.append({"pause": f"{THINK_SECONDS}s"})
        elif self.load == Load.RAMP:
            load = {"start_rate": f"{self.level // 2}/s", "stages": [{"to": rate, "over": duration}], "max_vus": 400}
        else:
            load = {"rate": rate, "duration": duration, "max_vus": 400}
        return {"start_after": f"{self.start}s", "load": load, "cores": self.cores, "ceiling": "200%", "steps": steps}


@dataclass(frozen=True)
class Count:
    """A threshold that always passes, and so only reports a count."""

    metric: str
    workflow: str
    start: int
    end: int

    def as_yaml(self) -> Json:
        expression = f"{self.metric}.count{{workflow={self.workflow}}} >= 0"
        return {"expect": expression, "during": f"{self.start}s..{self.end}s"}


@dataclass(frozen=True)
class Case:
    seed: int
    workflows: tuple[Workflow, ...]  # The first has a steady rate, and runs on several workers for the whole test.
    setup_seconds: float
    teardown_seconds: float
    counts: tuple[Count, ...]
    # The seconds after its first load at which the target starts to hang or to fail, if it does.
    hangs_at: float | None
    fails_at: float | None
    actions: tuple[tuple[float, Action], ...]  # Each with the seconds since the previous one.
    scaled: Workflow
    scale: float
    needs_lease: bool

    def has(self, action: Action) -> bool:
        return any(known == action for _, known in self.actions)

    @property
    def topology(self) -> Topology:
        workers = tuple(Worker(f"worker-{number}", DATACENTER, 1) for number in range(WORKERS))
        roles = {Action.KILL_LEADER: Role.MANAGER, Action.KILL_OWNER: Role.GATE}
        replicated = frozenset(role for action, role in roles.items() if self.has(action))
        return Topology((DATACENTER,), workers, replicated, self.needs_lease)

    def as_yaml(self, url: str) -> Json:
        test = {
            "target": url,
            "workflows": {workflow.name: workflow.as_yaml() for workflow in self.workflows},
            "thresholds": [count.as_yaml() for count in self.counts],
        }
        for phase, seconds in (("setup", self.setup_seconds), ("teardown", self.teardown_seconds)):
            if seconds:
                test[phase] = [{"post": f"/{phase}"}, {"pause": f"{seconds}s"}]
        return test

    def dimensions(self) -> list[str]:
        features = {
            "setup": self.setup_seconds,
            "teardown": self.teardown_seconds,
            "hang": self.hangs_at,
            "failures": self.fails_at,
            "worker on its own machine": self.needs_lease,
        }
        return [
            f"workflows: {len(self.workflows)}",
            *(f"feature: {name}" for name, is_used in features.items() if is_used),
            *(f"action: {action}" for _, action in self.actions),
        ]


def generate(seed: int) -> Case:
    random = Random(f"timeline {seed}")
    actions = draw_actions(random)
    needs_lease = Action.KILL_WORKER in actions and random.random() < 0.25
    timed_actions = tuple((round(random.uniform(0.3, 1.6), 2), action) for action in actions)

    # The load outlasts all actions, and leaves time for interrupted load to resume.
    seconds = 6 + math.ceil(sum(delay for delay, _ in timed_actions))
    seconds += ELECTION_SECONDS * (Action.KILL_LEADER in actions or Action.KILL_OWNER in actions)
    seconds += LEASE_SECONDS * needs_lease

    workflows = [Workflow("steady", Load.RATE, 20, 0, seconds, cores=WORKERS - 1)]
    for name in ("second", "third")[: random.choice([0, 1, 1, 2])]:
        load = random.choice(list(Load))
        start = random.randint(0, 3)
        level = random.choice([4, 8]) if load == Load.LOOPING else random.choice([16, 24])
        # With one core, the first request shows when a workflow really began, even if a fault came before it.
        workflows.append(Workflow(name, load, level, start, random.randint(2, seconds - start), cores=1))

    def trouble_start() -> float | None:
        return round(random.uniform(0.5, seconds - TROUBLE_SECONDS - 1), 2) if random.random() < 0.5 else None

    return Case(
        seed,
        tuple(workflows),
        setup_seconds=random.choice([0, 0.4, 2.5, 3.3]),
        teardown_seconds=random.choice([0, 0, 0.4, 2.2]),
        counts=tuple(count for workflow in workflows for count in draw_counts(random, workflow, seconds)),
        hangs_at=trouble_start(),
        fails_at=trouble_start(),
        actions=timed_actions,
        scaled=random.choice([workflow for workflow in workflows if workflow.end >= seconds - 1]),
        scale=random.choice([0.5, 1.5, 2]),
        needs_lease=needs_lease,
    )


def draw_actions(random: Random) -> list[Action]:
    choices: list[list[Action | None]] = [
        [None, Action.SCALE],
        [None, Action.KILL_WORKER, Action.KILL_WORKER, Action.DRAIN_WORKER],
        [None, None, Action.KILL_LEADER, Action.KILL_OWNER],
    ]
    actions = [action for action in map(random.choice, choices) if action]
    random.shuffle(actions)

    if random.random() < 0.5:
        pause = random.randint(0, len(actions))
        actions.insert(random.randint(pause, len(actions)), Action.RESUME)
        actions.insert(pause, Action.PAUSE)
    return actions


def draw_counts(random: Random, workflow: Workflow, seconds: int) -> list[Count]:
    """Divides the test in two, so that a shift of time moves requests from one count to the other."""
    middle = round(workflow.start) + random.randint(1, workflow.seconds - 1)
    ranges = [(0, middle), (middle, seconds)]
    return [Count(metric, workflow.name, *span) for metric in ("requests", "failed") for span in ranges]
