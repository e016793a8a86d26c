"""Decides when and how the target responds. It has no clock, so a busy machine does not change its capacity."""

import heapq
from collections import deque
from dataclasses import dataclass
from random import Random

from .case import Case, Effect, RateLimiter, ServerPool, Timing

OK = 200
# The time of a request varies evenly by this fraction around its mean.
JITTER = 0.15
# The fraction of a healthy request's time that `Server-Timing` attributes to the database.
DATABASE_FRACTION = 0.7


@dataclass(frozen=True)
class Reply:
    status: int
    seconds: float  # Infinite in a hang that never ends.
    timings: dict[str, float]


class Behavior:
    def __init__(self, case: Case) -> None:
        self.case = case
        self.random = Random(case.seed)

        bottleneck = case.bottleneck
        self.servers_free_at = [0.0] * bottleneck.servers if isinstance(bottleneck, ServerPool) else []
        self.queued_until: deque[float] = deque()
        self.tokens = bottleneck.burst if isinstance(bottleneck, RateLimiter) else 0
        self.refilled_at = 0.0

    def reply(self, step: str, now: float) -> Reply:
        """The calls must be in the order of time."""
        status = OK
        delay = 0.0
        for incident in self.case.incidents:
            if step not in incident.steps or not incident.start <= now < incident.end:
                continue
            if incident.effect == Effect.DOWN:
                return self.refusal(503)
            if incident.effect == Effect.HANG:
                return Reply(OK, incident.end - now + self.case.latency, {})
            if incident.effect == Effect.SLOW:
                delay += incident.size * self.jitter()
            elif self.random.random() < incident.size:
                status = 500

        work = self.case.latency * self.jitter()
        bottleneck = self.case.bottleneck
        if isinstance(bottleneck, RateLimiter) and step in bottleneck.steps and not self.take_token(bottleneck, now):
            return self.refusal(429)
        if isinstance(bottleneck, ServerPool) and step in bottleneck.steps:
            work = bottleneck.servers / bottleneck.capacity * self.jitter()
            wait = self.join_queue(bottleneck, now, work)
            if wait is None:
                return self.refusal(503)
            delay += wait
        return Reply(status, work + delay, self.timings(work, delay))

    def jitter(self) -> float:
        return self.random.uniform(1 - JITTER, 1 + JITTER)

    def refusal(self, status: int) -> Reply:
        return Reply(status, self.case.latency / 4, {})

    def take_token(self, limiter: RateLimiter, now: float) -> bool:
        self.tokens = min(limiter.burst, self.tokens + (now - self.refilled_at) * limiter.capacity)
        self.refilled_at = now
        if self.tokens < 1:
            return False
        self.tokens -= 1
        return True

    def join_queue(self, pool: ServerPool, now: float, work: float) -> float | None:
        """Returns the wait for a server, or None if the queue is full. The work is done even if its client leaves."""
        while self.queued_until and self.queued_until[0] <= now:
            self.queued_until.popleft()
        if len(self.queued_until) >= pool.queue_max:
            return None

        start = max(now, self.servers_free_at[0])
        heapq.heapreplace(self.servers_free_at, start + work)
        self.queued_until.append(start)
        return start - now

    def timings(self, work: float, delay: float) -> dict[str, float]:
        if self.case.timing == Timing.ABSENT:
            return {}
        reported_delay = delay if self.case.timing == Timing.COMPLETE else 0
        return {"db": work * DATABASE_FRACTION + reported_delay, "render": work * (1 - DATABASE_FRACTION)}
