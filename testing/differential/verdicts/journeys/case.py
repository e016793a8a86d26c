"""A journey and the behavior of its target. Times are in seconds."""

import math
from dataclasses import dataclass
from typing import Literal

from ..case import Threshold

Language = Literal["yaml", "k6", "locust"]
Speed = Literal["fast", "slow", "very slow", "rare tail", "heavy tail"]
FaultKind = Literal[
    "hang",
    "freeze",
    "hiccup",
    "lasting errors",
    "transient errors",
    "resets",
    "refused logins",
    "token stall",
    "token errors",
    "refused refreshes",
    "revoked tokens",
    "lost messages",
    "late messages",
]

# The longest time for which a client expects the target to hold a long poll.
POLL_TIME = 3.0


@dataclass(frozen=True)
class Journey:
    """A test whose thresholds all concern one workflow, `shop`."""

    language: Language
    duration: int
    # The names of the HTTP steps. The step `poll` is a long poll.
    steps: tuple[str, ...]
    # The pause at the end of an iteration.
    pause: float
    # Either the number of looping VUs or the iterations per second is 0.
    vus: int = 0
    rate: int = 0
    # Half of the VUs start during the first second.
    has_ramp: bool = False
    # A long pause after the first step.
    think_time: float = 0
    warmup: int = 0
    timeout: int = 30
    graceful_stop: int = 0
    has_login: bool = False
    oauth: Literal["shared", "per VU"] | None = None
    retry: Literal["step", "group"] | None = None
    chat: Literal["socketio", "websocket"] | None = None
    # The VUs of a second workflow, which only sends long polls.
    listeners: int = 0
    thresholds: tuple[Threshold, ...] = ()

    def __str__(self) -> str:
        load = f"{self.vus} VUs" if self.vus else f"{self.rate}/s"
        features = {
            "+".join(self.steps): self.steps,
            "ramp": self.has_ramp,
            f"think time {self.think_time} s": self.think_time,
            f"warm-up {self.warmup} s": self.warmup,
            f"timeout {self.timeout} s": self.timeout < self.duration,
            "login": self.has_login,
            f"OAuth {self.oauth}": self.oauth,
            f"{self.retry} retry": self.retry,
            f"{self.chat} chat": self.chat,
            "listeners": self.listeners,
        }
        used = [text for text, is_used in features.items() if is_used]
        return ", ".join([self.language, f"{load} for {self.duration} s", *used])


@dataclass(frozen=True)
class Fault:
    kind: FaultKind
    since: float = 0
    until: float = math.inf
    # Errors, resets, and refusals affect every n-th request, or the login of every n-th VU.
    every: int = 1
    status: int = 503

    def __str__(self) -> str:
        end = "the end" if self.until == math.inf else f"{self.until:.1f} s"
        frequency = f" (1 in {self.every})" if self.every > 1 else ""
        return f"{self.kind}{frequency} from {self.since:.1f} s to {end}"


@dataclass(frozen=True)
class Behavior:
    speed: Speed
    token_lifetime: int
    has_refresh_tokens: bool
    # Long polls end at random times, instead of after `POLL_TIME`.
    has_poll_events: bool
    fault: Fault | None


@dataclass(frozen=True)
class JourneyCase:
    seed: int
    journey: Journey
    behavior: Behavior

    def __str__(self) -> str:
        return f"{self.journey}; target: {self.behavior.speed}, {self.behavior.fault or 'healthy'}"
