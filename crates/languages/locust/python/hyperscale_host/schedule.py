"""Plans the number of users over time, with Locust's own dispatcher and a false clock."""

from __future__ import annotations

import contextlib
import datetime
import json
import os
import random
import signal
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import gevent
from gevent.monkey import get_original
from locust import dispatch
from locust.runners import WorkerNode

from .errors import Refusal, caller, describe

# The duration of a test without an end.
ENDLESS_S = 7 * 86400
PLANNING_MAX_S = 100
ADVICE = "Hyperscale plans the load before the test, so a shape can use only `get_run_time()`, users, and options"


class Shape:
    """Asks a `LoadTestShape` for its load at any time, with the same random numbers in each process."""

    def __init__(self, environment: Any) -> None:
        self.shape, self.environment = environment.shape_class, environment
        self.now, self.user_count = 0.0, 0
        self.random = random.Random().getstate()
        self.fakes: dict[Any, Any] = {time.sleep: self.sleep, gevent.sleep: self.sleep}
        for clock in (time.time, time.monotonic, time.perf_counter):
            self.fakes[clock] = partial(self.since, clock())
        real, clock = datetime.datetime, self.fakes[time.time]
        methods: dict[str, Any] = {
            "now": lambda tz=None: real.fromtimestamp(clock(), tz),
            "utcnow": lambda: real.fromtimestamp(clock(), datetime.timezone.utc).replace(tzinfo=None),
        }
        self.fakes[real] = type("datetime", (real,), methods)

    def __getattr__(self, name: str) -> Any:
        """It is also the shape's runner."""
        if name in ("user_classes", "user_classes_by_name"):
            return getattr(self.environment, name)
        raise Refusal(f"the shape reads `runner.{name}`{caller()}. {ADVICE}")

    def since(self, zero: float) -> float:
        return zero + self.now

    def sleep(self, seconds: float = 0) -> None:
        self.now += seconds

    @contextlib.contextmanager
    def pretending(self) -> Iterator[None]:
        scopes = vars(time), vars(datetime), vars(gevent), self.shape.tick.__globals__
        clocks = set(map(id, self.fakes))
        real = [(it, name, value) for it in scopes for name, value in it.items() if id(value) in clocks]
        runner, state, self.shape.runner = self.shape.runner, random.getstate(), self
        random.setstate(self.random)
        for scope, name, clock in real:
            scope[name] = self.fakes[clock]
        try:
            yield
        finally:
            for scope, name, clock in real:
                scope[name] = clock
            self.shape.runner, self.random = runner, random.getstate()
            random.setstate(state)

    def tick(self, at: float, users: int) -> tuple[Any, float]:
        """The users, the rate, and the names of the classes; and the time of the next tick."""
        if at == 0:
            self.shape.reset_time()
        # Locust is always a little late, which decides comparisons such as `run_time > 60`.
        self.now, self.user_count = at + 0.001, users
        order = self.shape.tick()
        if order is not None:
            classes = order[2] if len(order) > 2 else None
            order = [float(order[0]), float(order[1]), classes and [it.__name__ for it in classes]]
        return order, max(at + 1, self.now)


def simulate(environment: Any, tick: Callable[[float, int], tuple[Any, float]], end: float) -> dict[str, Any]:
    """Each class's changes of users, the times at which ramps are complete, and what `tick` said."""
    classes = environment.user_classes_by_name
    dispatcher = environment.dispatcher_class(worker_nodes=[WorkerNode("local")], user_classes=list(classes.values()))
    dispatch.gevent = SimpleNamespace(sleep=lambda _: None)
    changes: dict[str, list[tuple[float, int]]] = {name: [] for name in classes}
    counts, created = dict.fromkeys(classes, 0), 0
    marks: list[tuple[float, int, int]] = []
    ticks: list[tuple[float, int, Any]] = []
    order: Any = None
    requested = reached = 0
    next_tick, next_step = 0.0, float("inf")
    while (now := min(next_tick, next_step)) < end:
        users = sum(counts.values())
        if next_tick <= next_step:
            before, (order, next_tick) = order, tick(now, users)
            if not ticks or ticks[-1][1:] != (users, order):
                ticks.append((now, users, order))
            if order is None:
                end = now
            elif order != before:
                dispatcher.new_dispatch(order[0], order[1], order[2] and [classes[name] for name in order[2]])
                next_step = now
                requested = max(requested, possible_users(order[0], [classes[name] for name in order[2] or classes]))
            continue
        step = next(dispatcher, None)
        for name, count in step["local"].items() if step else ():
            if count != counts[name]:
                created, counts[name] = created + max(0, count - counts[name]), count
                changes[name].append((now, count))
        reached = max(reached, sum(counts.values()))
        next_step = now + max(1, int(order[1])) / order[1]
        if not step or sum(counts.values()) == order[0]:
            marks.append((now, created, sum(counts.values())))
            next_step = float("inf")

    short_ramp = {"requested": requested, "reached": reached} if reached < requested else None
    return {"changes": changes, "marks": marks, "ticks": ticks, "seconds": end, "short_ramp": short_ramp}


def possible_users(users: float, classes: list[Any]) -> int:
    """Returns how many of these users Locust would start, given enough time."""
    if all(kind.fixed_count or not kind.weight for kind in classes):
        users = min(users, sum(kind.fixed_count for kind in classes))
    return int(min(users, 0xFFFFFFFF))


def of_shape(shape: Shape, directory: str) -> Any:
    """Runs the shape in a copy of this process, so that it leaves no trace in the test."""
    path, (fork, wait) = os.path.join(directory, "shape.json"), get_original("os", ["fork", "waitpid"])
    if child := fork():
        with contextlib.suppress(ChildProcessError):  # gevent may have collected it.
            wait(child, 0)
        if not os.path.exists(path):
            raise Refusal(f"the shape crashed, or gave no plan within {PLANNING_MAX_S} s")
        with open(path, encoding="utf-8") as file:
            planned = json.load(file)
        if isinstance(planned, str):
            raise Refusal(planned)
        return planned
    try:
        signal.alarm(PLANNING_MAX_S)
        for output in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), output)
        sys.addaudithook(forbid_sockets)
        try:
            with shape.pretending():
                planned = simulate(shape.environment, shape.tick, ENDLESS_S)
        except BaseException as error:
            planned = describe(error) if isinstance(error, Refusal) else f"the shape failed: {describe(error)}"
        with open(path, "w", encoding="utf-8") as file:
            json.dump(planned, file)
    finally:
        os.kill(os.getpid(), signal.SIGKILL)


def forbid_sockets(event: str, _: Any) -> None:
    if event in ("socket.__new__", "socket.connect"):
        raise Refusal(f"the shape uses the network{caller()}. {ADVICE}")


class Timeline:
    """Follows a plan while the test runs: fires `spawning_complete`, and checks the shape."""

    def __init__(self, environment: Any, planned: dict[str, Any], shape: Shape | None = None) -> None:
        self.environment, self.shape = environment, shape
        # The part of all users that this runner has.
        self.share = 1.0
        # Latest first.
        self.marks, self.ticks = planned["marks"][::-1], planned.get("ticks", [])[::-1]
        self.now, self.next_tick = 0.0, 0.0 if shape else float("inf")

    def is_complete(self, is_reached: Callable[[int, int], bool | None]) -> bool:
        """The function gets the users that are due so far and now. If it can tell, it knows better than the clock."""
        if not self.marks:
            return False
        at, created, users = self.marks[-1]
        reached = is_reached(round(created * self.share), round(users * self.share))
        return bool(self.now > (at if reached is None else at - 0.25 if reached else at + 1))

    def advance(self, is_reached: Callable[[int, int], bool | None]) -> None:
        runner = self.environment.runner
        while self.is_complete(is_reached):
            users = self.marks.pop()[2]
            runner.target_user_count = round(users * self.share)
            self.environment.events.spawning_complete.fire(user_count=users)
        while self.shape and self.next_tick <= self.now:
            while len(self.ticks) > 1 and self.ticks[-2][0] <= self.next_tick:
                self.ticks.pop()
            (_, users, planned), at, self.next_tick = self.ticks[-1], self.next_tick, float("inf")
            with self.shape.pretending():
                order, next_tick = self.shape.tick(at, users)
            if order != planned:
                code = self.shape.shape.tick.__code__
                where = f"{os.path.basename(code.co_filename)}:{code.co_firstlineno}"
                raise Refusal(f"after {at:.0f} s, the shape at {where} wants another load than planned. {ADVICE}")
            if order:
                self.next_tick, runner.target_user_count = next_tick, int(order[0])
