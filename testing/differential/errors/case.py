"""Generates a short test, and the faults that the target injects into it."""

from dataclasses import dataclass
from random import Random
from typing import Literal

Language = Literal["yaml", "k6", "locust"]
# The last three kinds are responses with status 200. `content` fails a check or a capture. `message` has an error
# message that varies only in an ID, and `unique_message` has one that consists of random words.
FaultKind = Literal["status", "any_status", "reset", "hang", "content", "message", "unique_message"]

WORKERS = 3
# The first step never fails. Only the second can hang, so the log has a request on each side of every timeout.
STEPS = ("home", "search", "cart", "pay")
HANGING_STEP = "search"
CAPTURING_STEPS = ("cart", "pay")

CHECKS = ("in_stock", "has_price")
CAPTURES = ("basket", "voucher")
# YAML tests and k6 scripts notice an error message with this check. Locustfiles report the message itself.
MESSAGE_CHECK = "no_complaint"
MESSAGES = ("sold out", "locked by another user")
STATUSES = (400, 401, 403, 404, 409, 422, 429, 500, 502, 503, 504)

# Both intervals are odd, so each language runs both locally and in a cluster. Locustfiles are rare, because importing
# Locust takes as much CPU time as several other cases.
SEEDS_PER_LOCUSTFILE = 25
SEEDS_PER_K6_SCRIPT = 5


@dataclass(frozen=True)
class Fault:
    step: str
    kind: FaultKind
    iterations: range  # Of each VU.
    probability: float
    status: int = 200
    name: str = ""  # The check, the capture, or the constant part of the message.


@dataclass(frozen=True)
class Case:
    seed: int
    language: Language
    is_clustered: bool
    vus: int
    iterations: int
    pause_ms: int
    has_warmup: bool
    retries: dict[str, int]  # By step.
    faults: list[Fault]  # The first one that applies to an attempt is injected.

    @property
    def has_hangs(self) -> bool:
        return any(fault.kind == "hang" for fault in self.faults)


def generate(seed: int) -> Case:
    random = Random(seed)
    language = language_of(seed)
    # In a flood, nearly every error is different. That matters most in Locust, where the message is the cause.
    is_flood = random.random() < (0.5 if language == "locust" else 0.1)
    iterations = 40 if is_flood else random.randint(8, 14)

    # The last iteration has no faults, so that a later request limits the time of each failure.
    faulty = range(iterations - 1)
    faults = [fault for step in STEPS[1:] for fault in step_faults(random, language, step, faulty)]
    if is_flood:
        kind: FaultKind = "unique_message" if language == "locust" or random.random() < 0.5 else "any_status"
        faults += [Fault(step, kind, faulty, probability=1) for step in STEPS[1:]]
    if random.random() < 0.4:
        start = random.choice(faulty[:-1])
        faults.insert(0, Fault(HANGING_STEP, "hang", range(start, start + 2), probability=0.4))

    return Case(
        seed=seed,
        language=language,
        is_clustered=seed % 2 == 1,
        vus=random.randint(WORKERS, 7),
        iterations=iterations,
        pause_ms=random.randint(1200, 2600) // iterations,
        has_warmup=random.random() < 0.2,
        retries={step: random.randint(1, 2) for step in STEPS[1:] if language == "yaml" and random.random() < 0.3},
        faults=faults,
    )


def language_of(seed: int) -> Language:
    if seed % SEEDS_PER_LOCUSTFILE == 4:
        return "locust"
    return "k6" if seed % SEEDS_PER_K6_SCRIPT == 2 else "yaml"


def step_faults(random: Random, language: Language, step: str, iterations: range) -> list[Fault]:
    kinds: list[FaultKind] = ["status", "status", "status", "reset", "content", "content", "message"]
    fields = CHECKS + CAPTURES if language == "yaml" and step in CAPTURING_STEPS else CHECKS

    faults = []
    for kind in random.choices(kinds, k=random.randint(2, 6)):
        start = random.choice(iterations)
        period = iterations[start : start + random.randint(1, 8)]
        status = random.choice(STATUSES) if kind == "status" else 200
        name = {"content": random.choice(fields), "message": random.choice(MESSAGES)}.get(kind, "")
        faults.append(Fault(step, kind, period, random.choice([0.15, 0.5, 1]), status, name))
    return faults
