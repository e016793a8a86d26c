"""Makes a journey case from a seed. A change to this file changes the case of each seed.

The fault is chosen first. The journey then gets the features that the fault needs, and all others at random. Faults
are either harmless or far beyond a limit, so that few cases are borderline.
"""

import math
from dataclasses import replace
from random import Random
from typing import TypeVar

from ..case import Scope, Threshold
from .case import POLL_TIME, Behavior, Fault, FaultKind, Journey, JourneyCase, Language, Speed

Choice = TypeVar("Choice")

HEALTHY_FRACTION = 0.6
# Locustfiles are the rarest, because starting Python takes most of the CPU time of a campaign.
LANGUAGES: dict[Language, int] = {"yaml": 60, "k6": 22, "locust": 18}
FAULTS: dict[FaultKind, int] = {"hang": 7, "freeze": 6, "hiccup": 1, "lasting errors": 3, "refused logins": 4}
RETRY_FAULTS: dict[FaultKind, int] = {"transient errors": 4, "resets": 1}
OAUTH_FAULTS: dict[FaultKind, int] = {"token stall": 5, "token errors": 3, "refused refreshes": 1, "revoked tokens": 1}
CHAT_FAULTS: dict[FaultKind, int] = {"lost messages": 4, "late messages": 2}
HEALTHY_SPEEDS: dict[Speed, int] = {"fast": 4, "slow": 2, "very slow": 1, "rare tail": 2, "heavy tail": 2}
FAULTY_SPEEDS: dict[Speed, int] = {"fast": 4, "slow": 1}
# These limits exceed the slowest response by more than a second, which a busy machine may need.
LATENCY_LIMITS: dict[Speed, float] = {"fast": 1.5, "slow": 1.8, "very slow": 4, "rare tail": 4, "heavy tail": 3}


def generate_journey(seed: int) -> JourneyCase:
    return JourneyGenerator(seed).case()


class JourneyGenerator:
    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = Random(seed)
        self.language = self.weighted(LANGUAGES)

        faults = FAULTS | RETRY_FAULTS | OAUTH_FAULTS | CHAT_FAULTS if self.language == "yaml" else FAULTS
        self.fault_kind = None if self.chance(HEALTHY_FRACTION) else self.weighted(faults)
        self.speed = self.weighted(FAULTY_SPEEDS if self.fault_kind else HEALTHY_SPEEDS)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def weighted(self, weights: dict[Choice, int]) -> Choice:
        return self.random.choices(list(weights), list(weights.values()))[0]

    def case(self) -> JourneyCase:
        journey = self.with_long_waits(self.plain_journey())
        if self.language == "yaml":
            journey = self.with_yaml_features(journey)

        fault = self.fault(self.fault_kind, journey) if self.fault_kind else None
        behavior = Behavior(
            self.speed,
            token_lifetime=2 if self.fault_kind in OAUTH_FAULTS else self.random.choice([2, 3, 60]),
            has_refresh_tokens=self.fault_kind == "refused refreshes" or self.chance(0.5),
            has_poll_events=self.chance(0.5),
            fault=fault,
        )
        return JourneyCase(self.seed, replace(journey, thresholds=self.thresholds(journey, fault)), behavior)

    def plain_journey(self) -> Journey:
        steps = ("list", "item", "pay")[: self.random.randint(1, 3)]
        is_looping = self.fault_kind in CHAT_FAULTS or self.chance(0.5 if self.fault_kind == "token stall" else 0.72)
        may_hang = self.fault_kind in ("hang", "token stall")
        can_finish_soon = not may_hang and self.speed in ("fast", "slow")
        vus = self.random.randint(8, 12) if "tail" in self.speed else self.random.randint(3, 8)
        requests_per_second = self.random.randint(20, 40)

        return Journey(
            self.language,
            duration=self.random.choice([7, 8] if self.fault_kind else [6, 7, 8]),
            steps=steps,
            pause=round(min(0.6, vus * len(steps) / requests_per_second), 2),
            vus=vus if is_looping else 0,
            rate=0 if is_looping else self.random.randint(5, 8),
            has_ramp=is_looping and self.chance(0.25),
            warmup=self.random.choice([0, 0, 0, 2, 3]),
            timeout=4 if self.fault_kind == "hang" and self.chance(0.3) else 30,
            graceful_stop=self.random.choice([0, 1, 30] if can_finish_soon else [0, 0, 1]),
            has_login=self.fault_kind == "refused logins" or self.chance(0.3),
            listeners=3 if self.chance(0.12) else 0,
        )

    def with_long_waits(self, journey: Journey) -> Journey:
        """Adds a think time or a long poll, unless the fault could then pass unnoticed between two requests."""
        graceful_stop = min(1, journey.graceful_stop)
        if self.fault_kind in (None, "hang", "lasting errors", "refused logins") and self.chance(0.25):
            think_time = 3 if self.fault_kind else self.random.choice([3, 5])
            # A timeout below the think time shows whether the default of `max_vus` allows for pauses.
            timeout = 3 if think_time == 5 and self.speed in ("fast", "slow") else journey.timeout
            return replace(journey, duration=8, think_time=think_time, timeout=timeout, graceful_stop=graceful_stop)

        if self.fault_kind is None and self.chance(0.25):
            return replace(journey, duration=8, steps=(*journey.steps[:-1], "poll"), graceful_stop=graceful_stop)
        return journey

    def with_yaml_features(self, journey: Journey) -> Journey:
        if self.fault_kind in OAUTH_FAULTS or self.chance(0.3):
            journey = replace(journey, oauth="shared" if self.chance(0.6) else "per VU")
        if self.fault_kind == "transient errors" or self.chance(0.8 if self.fault_kind == "lasting errors" else 0.3):
            journey = replace(journey, retry="group" if self.chance(0.5) else "step")
        if self.fault_kind in CHAT_FAULTS or (journey.vus and self.chance(0.25)):
            journey = replace(journey, chat="socketio" if self.chance(0.6) else "websocket")
            if self.fault_kind in (None, *CHAT_FAULTS) and not journey.think_time and self.chance(0.3):
                journey = replace(journey, steps=(), retry=None)
        return journey

    def fault(self, kind: FaultKind, journey: Journey) -> Fault:
        # A fault that starts before 2 s starts within any warm-up.
        since = round(self.random.uniform(1.2, journey.duration - 5), 1)
        recovery = round(self.random.uniform(max(since + 4.2, journey.warmup + 3), journey.duration - 0.5), 1)

        if kind == "freeze":
            return Fault(kind, since, recovery)
        if kind == "hiccup":
            return Fault(kind, since + 2, since + 2.4)
        if kind == "token stall":
            return Fault(kind, 1, self.random.choice([journey.duration - 0.5, math.inf]))
        if kind == "token errors":
            return Fault(kind, 1)
        if kind == "refused refreshes":
            return Fault(kind, status=400)
        if kind == "revoked tokens":
            return Fault(kind, since, every=3, status=401)
        if kind == "refused logins":
            every = self.random.choice([1, 2, 2]) if journey.vus else 1
            return Fault(kind, every=every, status=self.random.choice([401, 503]))
        if kind in RETRY_FAULTS:
            return Fault(kind, every=2, status=self.random.choice([429, 503]))
        if kind == "lasting errors":
            return Fault(kind, status=self.random.choice([429, 503]))
        return Fault(kind, since)

    def thresholds(self, journey: Journey, fault: Fault | None) -> tuple[Threshold, ...]:
        aggregate = self.random.choice(["med", "p90", "p95"] if journey.vus else ["p90", "p95"])
        if (journey.warmup or not fault) and self.chance(0.25):
            aggregate = "max"
        latency_limit = POLL_TIME + 1.5 if "poll" in journey.steps else LATENCY_LIMITS[self.speed]
        error_rate = 0.01 if self.fault_kind == "token errors" else self.random.choice([0.01, 0.05, 0.15])

        # The median and a high error rate overlook a stall or a refused login, so only missing load can reveal them.
        if journey.vus and self.fault_kind in ("hang", "freeze", "token stall", "refused logins") and self.chance(0.6):
            aggregate = "med"
            error_rate = 0.3

        thresholds = [
            Threshold("latency", aggregate, latency_limit, Scope()),
            Threshold("failed", "share", error_rate, Scope()),
        ]
        if journey.chat:
            thresholds.append(Threshold("delivery", self.random.choice(["p90", "p95"]), 1.5, Scope()))
        if journey.steps:
            thresholds += self.count_thresholds(journey, fault)
        return tuple(thresholds)

    def count_thresholds(self, journey: Journey, fault: Fault | None) -> list[Threshold]:
        thresholds = []
        needs_status = self.fault_kind in ("refused refreshes", "revoked tokens")
        if needs_status or self.chance(0.6 if self.fault_kind == "transient errors" else 0.15):
            thresholds.append(Threshold("requests", "count", 1, Scope(), status=fault.status if fault else 429))
        if self.fault_kind == "resets" or (journey.retry and self.chance(0.25)):
            thresholds.append(Threshold("retries", "count", 1, Scope()))
        elif journey.retry:
            # This limit and the next are out of reach. They put counts into the result, to be compared with the log.
            thresholds.append(Threshold("retries", "count", 10_000, Scope()))
        if journey.retry:
            thresholds.append(Threshold("requests", "count", 10_000, Scope()))
        return thresholds
