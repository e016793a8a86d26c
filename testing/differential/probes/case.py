"""Draws a test and the behavior of its target from continuous ranges. Times are in seconds."""

import math
from dataclasses import dataclass
from random import Random
from typing import Literal

Language = Literal["yaml", "k6", "locust"]
Feature = Literal["plain", "long tail", "long poll", "slow step"]

LANGUAGES: dict[Language, int] = {"yaml": 45, "k6": 35, "locust": 20}
HEALTHY_FEATURES: dict[Feature, int] = {"plain": 1, "long tail": 4, "long poll": 2, "slow step": 2}
FAULTY_FEATURES: dict[Feature, int] = {"plain": 7, "long tail": 2, "long poll": 1}

# Every test requires `latency.p95 < 500ms` and `failed < 1%` of its pages.
LATENCY_LIMIT = 0.5
SLOW_ALLOWED = 0.05
FAILED_ALLOWED = 0.01
# A test with a slow step allows it this time.
SLOW_STEP_LIMIT = 10
# This keeps the target and the test light enough to run many cases at once.
REQUESTS_PER_SECOND_MAX = 250


@dataclass(frozen=True)
class Fault:
    """Trouble that begins at `since`, and then lasts for `length` of every `period`."""

    since: float
    length: float
    period: float
    # It affects the connections of this many users.
    users: int
    # The delay of each request. Without one, requests wait until the trouble ends.
    delay: float | None
    status: int

    def __str__(self) -> str:
        effect = "a freeze" if self.delay is None else f"a delay of {self.delay:.2f} s"
        times = f"{self.length:.1f} s of every {self.period:.1f} s from {self.since:.1f} s"
        return f"{effect} with status {self.status} for {self.users} users, {times}"


@dataclass(frozen=True)
class Case:
    seed: int
    language: Language
    users: int
    duration: int
    pages: tuple[str, ...]
    think_time: float
    graceful_stop: int
    latency: float
    feature: Feature
    # The time of the tail, the poll, or the slow step.
    long_time: float
    # The share of the requests in the tail.
    tail_share: float
    # The number of a user's polls that return at once, or the iteration in which its slow step is slow.
    turn: int
    fault: Fault | None

    def __str__(self) -> str:
        load = f"{self.users} users for {self.duration} s, {len(self.pages)} pages, think time {self.think_time:.2f} s"
        feature = f"{self.feature} of {self.long_time:.1f} s" if self.feature != "plain" else self.feature
        return f"{self.language}, {load}; latency {self.latency:.3f} s, {feature}, {self.fault or 'healthy'}"


class Draws(Random):
    def between(self, low: float, high: float) -> float:
        """Returns a number whose logarithm is uniform."""
        return math.exp(self.uniform(math.log(low), math.log(high)))


def generate(seed: int) -> Case:
    random = Draws(seed)
    is_healthy = random.random() < 0.4
    features = HEALTHY_FEATURES if is_healthy else FAULTY_FEATURES
    feature = random.choices(list(features), list(features.values()))[0]
    users = int(random.between(2, 17))
    duration = random.randint(8, 12)

    return Case(
        seed,
        language=random.choices(list(LANGUAGES), list(LANGUAGES.values()))[0],
        users=users,
        duration=duration,
        pages=("list", "item", "cart")[: int(random.between(1, 4))],
        think_time=0 if random.random() < 0.3 else round(random.between(0.02, 1), 3),
        graceful_stop=0 if feature == "long poll" else random.choice([0, 30]),
        latency=max(random.between(0.01, 0.15), users / REQUESTS_PER_SECOND_MAX),
        feature=feature,
        long_time=random.between(1, 30) if feature == "long poll" else random.between(0.6, 5),
        tail_share=random.between(0.001, 0.012) if feature == "long tail" else 0,
        turn=random.randint(0, 2) if feature == "long poll" else random.randint(0, 6),
        fault=None if is_healthy else draw_fault(random, users, duration),
    )


def draw_fault(random: Draws, users: int, duration: int) -> Fault:
    length = random.between(0.6, duration)
    share = 1 if random.random() < 0.5 else random.between(0.2, 1)
    return Fault(
        since=random.uniform(0.5, duration / 2),
        length=length,
        period=length * random.between(1.2, 10),
        # A single wait of a single user is the same as a long tail, for any observer of the test's own requests.
        users=max(2, round(users * share)),
        delay=random.between(0.1, 6) if random.random() < 0.6 else None,
        status=504 if random.random() < 0.3 else 200,
    )
