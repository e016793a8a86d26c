"""Plans a fixed load with Locust's own dispatcher, so that its job can run without a client."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from time import monotonic
from types import SimpleNamespace
from typing import Any, NamedTuple

import gevent
from locust import User, dispatch
from locust.env import Environment
from locust.runners import WorkerNode

# The duration of a test without an end.
ENDLESS_S = 7 * 86400
# The dispatcher sees a single worker, because the engine spreads the users.
NODE = "local"
FIXED_LOAD = (
    "this job's load is planned in advance. Use `hyperscale locust`, `run`, or `submit --watch`, "
    "without --rate or --iterations"
)


class Order(NamedTuple):
    """The arguments of `runner.start()`, as a shape returns them."""

    users: int
    spawn_rate: float
    classes: list[type[User]] | None = None


def new_dispatcher(environment: Environment) -> dispatch.UsersDispatcher:
    return environment.dispatcher_class(worker_nodes=[WorkerNode(NODE)], user_classes=environment.user_classes)


def next_step_at_once(dispatcher: dispatch.UsersDispatcher) -> dict[str, int]:
    """Returns the users by class, or nothing after the last step. The dispatcher would sleep between steps."""
    dispatch.gevent = SimpleNamespace(sleep=lambda _: None)
    try:
        step = next(dispatcher, None)
    finally:
        dispatch.gevent = gevent
    return step[NODE] if step else {}


def simulate(
    environment: Environment,
    tick: Callable[[float, int], tuple[Order | None, float]],
    end: float,
    ramps_max: int | None = None,
) -> dict[str, Any]:
    """Returns each class's changes of users, and a mark for each completed ramp.

    A mark has the time, the number of users that were created until then, and the number that are running.
    """
    dispatcher = new_dispatcher(environment)
    counts = dict.fromkeys(environment.user_classes_by_name, 0)
    changes: dict[str, list[tuple[float, int]]] = {name: [] for name in counts}
    marks: list[tuple[float, int, int]] = []
    order: Order | None = None
    created = requested = reached = 0
    next_tick = 0.0
    next_step = float("inf")

    while (now := min(next_tick, next_step)) < end and len(marks) != ramps_max:
        if order is None or next_tick <= next_step:
            before = order
            order, next_tick = tick(now, sum(counts.values()))
            if order is None:
                end = now
            elif order != before:
                dispatcher.new_dispatch(*order)
                next_step = now
                requested = max(requested, possible_users(order.users, order.classes or environment.user_classes))
            continue

        step = next_step_at_once(dispatcher)
        for name, count in step.items():
            if count != counts[name]:
                created += max(0, count - counts[name])
                counts[name] = count
                changes[name].append((now, count))

        users = sum(counts.values())
        reached = max(reached, users)
        next_step = now + max(1, int(order.spawn_rate)) / float(order.spawn_rate)
        if not step or users == order.users:
            marks.append((now, created, users))
            next_step = float("inf")

    short_ramp = {"requested": requested, "reached": reached} if reached < requested else None
    return {"changes": changes, "marks": marks, "seconds": end, "short_ramp": short_ramp}


def possible_users(users: float, classes: list[type[User]]) -> int:
    """Returns how many of these users Locust would start, given enough time."""
    if all(kind.fixed_count or not kind.weight for kind in classes):
        users = min(users, sum(kind.fixed_count for kind in classes))
    return int(min(users, 0xFFFFFFFF))


class Timeline:
    """The time of the load, and the planned ramps that are not complete yet."""

    def __init__(self, planned: Mapping[str, Any]) -> None:
        self.changes: dict[str, list[tuple[float, int]]] = planned.get("changes", {})
        self.has_plan = bool(self.changes)
        # The first ramp, if the plan has no other one.
        self.order: Order | None = planned.get("order")
        # Runs for as long as a planned shape, and raises `Refusal` if that departs from the plan.
        self.check_shape: Callable[[Timeline], None] | None = planned.get("check_shape")
        # Latest first.
        self.marks: list[tuple[float, int, int]] = planned.get("marks", [])[::-1]
        # The part of all users that this runner has.
        self.share = 1.0
        self.now = 0.0
        self.updated_at = monotonic()

    def advance_to(self, now: float) -> None:
        if now > self.now:
            self.now = now
            self.updated_at = monotonic()

    def elapsed(self) -> float:
        """Estimates the time of the load between two readings."""
        return self.now and self.now + monotonic() - self.updated_at

    def planned_users(self) -> int:
        now = self.elapsed()
        return sum(max((count for at, count in steps if at <= now), default=0) for steps in self.changes.values())

    def is_complete(self, is_reached: Callable[[int, int], bool | None]) -> bool:
        """The function gets the users that are due so far and now. If it can tell, it knows better than the clock."""
        if not self.marks:
            return False
        at, created, users = self.marks[-1]
        reached = is_reached(round(created * self.share), round(users * self.share))
        return bool(self.now > (at if reached is None else at - 0.25 if reached else at + 1))
