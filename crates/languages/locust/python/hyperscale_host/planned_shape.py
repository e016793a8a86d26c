"""Evaluates a shape in advance with a false clock.

A plan is for a job that cannot take commands. A forecast is optional, and the real shape runs as well. It therefore has
no access to files or connections, and gives up wherever the shape tries to use one.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import logging
import os
import random
import resource
import signal
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NoReturn

import gevent
from gevent.monkey import get_original
from locust import LoadTestShape
from locust.env import Environment

from . import fork_hazards
from .errors import Refusal, caller, describe
from .schedule import ENDLESS_S, FIXED_LOAD, Order, Timeline, simulate

PLANNING_MAX_S = 100
# These forecasts delay the start and the exit. They usually take milliseconds and a few seconds.
FIRST_RAMP_MAX_S = 1
REMAINDER_MAX_S = 20
CHECK_INTERVAL_S = 0.1
# Python's audit events for the side effects that would outlast the process that plans.
SIDE_EFFECTS = {
    **dict.fromkeys(["socket.__new__", "socket.connect", "socket.sendto"], "uses the network"),
    **dict.fromkeys(["os.system", "os.fork", "os.exec", "os.posix_spawn", "subprocess.Popen"], "runs a program"),
    **dict.fromkeys(["os.kill", "os.killpg"], "sends a signal"),
    **dict.fromkeys(["os.remove", "os.rename", "os.mkdir", "os.rmdir"], "changes a file"),
}
# What the shape has tried. It may catch the exception, and then decide differently than in the test.
refused_actions: set[str] = set()


def refuse(action: str) -> NoReturn:
    refused_actions.add(action)
    raise Refusal(f"the shape {action}{caller()}, but {FIXED_LOAD}")


class AbsentStatistics:
    def __getattr__(self, name: str) -> NoReturn:
        refuse("reads statistics")


class SimulatedRunner:
    """Asks a shape for its load at any time, and is that shape's runner."""

    def __init__(self, environment: Environment, shape: LoadTestShape) -> None:
        self.environment = environment
        self.user_classes = environment.user_classes
        self.user_classes_by_name = environment.user_classes_by_name
        self.shape = shape
        self.now = 0.0
        self.user_count = 0
        self.fakes = self.false_clocks()
        # The plan and its check need the same random numbers.
        self.random_state = random.Random().getstate()

    def __getattr__(self, name: str) -> NoReturn:
        refuse(f"reads `runner.{name}`")

    def since(self, zero: float) -> float:
        return zero + self.now

    def sleep(self, seconds: float = 0) -> None:
        self.now += seconds

    def false_clocks(self) -> dict[int, Callable[..., Any]]:
        """Returns the replacements by the ID of the original."""
        fakes: dict[int, Callable[..., Any]] = {id(time.sleep): self.sleep, id(gevent.sleep): self.sleep}
        for clock in (time.time, time.monotonic, time.perf_counter):
            fakes[id(clock)] = partial(self.since, clock())

        real = datetime.datetime
        methods: dict[str, Any] = {
            "now": lambda tz=None: real.fromtimestamp(time.time(), tz),
            "utcnow": lambda: real.fromtimestamp(time.time(), datetime.timezone.utc).replace(tzinfo=None),
        }
        fakes[id(real)] = type("datetime", (real,), methods)
        return fakes

    @contextlib.contextmanager
    def attached(self) -> Iterator[None]:
        """Gives the shape this runner, with its clocks and random numbers."""
        scopes = (vars(time), vars(datetime), vars(gevent), self.shape.tick.__globals__)
        clocks = [(scope, name, value) for scope in scopes for name, value in scope.items() if id(value) in self.fakes]
        real_runner = self.shape.runner
        real_random_state = random.getstate()

        vars(self.shape).update(runner=self)
        random.setstate(self.random_state)
        for scope, name, clock in clocks:
            scope[name] = self.fakes[id(clock)]
        try:
            yield
        finally:
            for scope, name, clock in clocks:
                scope[name] = clock
            self.random_state = random.getstate()
            random.setstate(real_random_state)
            self.shape.runner = real_runner

    def tick(self, at: float, users: int) -> tuple[Order | None, float]:
        """Returns the shape's order, and the time of its next tick."""
        if at == 0:
            self.shape.reset_time()
        return self.tick_without_reset(at, users)

    def tick_without_reset(self, at: float, users: int) -> tuple[Order | None, float]:
        # Locust is always a little late, which decides comparisons such as `run_time > 60`.
        self.now = at + 0.001
        self.user_count = users

        order = self.shape.tick()
        return None if order is None else Order(*order), max(at + 1, self.now)

    def record_plan(self) -> dict[str, Any]:
        """Adds the ticks at which the users or the order have changed, for `check_plan`."""
        ticks: list[tuple[float, int, Order | None]] = []

        def tick_and_record(at: float, users: int) -> tuple[Order | None, float]:
            order, next_tick = self.tick(at, users)
            if not ticks or ticks[-1][1:] != (users, order):
                ticks.append((at, users, order))
            return order, next_tick

        planned = simulate(self.environment, tick_and_record, ENDLESS_S)
        return {**planned, "ticks": [(at, users, repr(order)) for at, users, order in ticks]}

    def check_plan(self, ticks: list[tuple[float, int, str]], timeline: Timeline) -> None:
        """Repeats each tick when it is due, because a shape can depend on the test in ways that planning misses."""
        at = 0.0
        index = 0
        while True:
            while timeline.now <= at:
                gevent.sleep(CHECK_INTERVAL_S)
            while index + 1 < len(ticks) and ticks[index + 1][0] <= at:
                index += 1
            _, users, planned_order = ticks[index]

            with self.attached():
                order, next_tick = self.tick(at, users)
            if repr(order) != planned_order:
                raise Refusal(
                    f"after {at:.0f} s, the shape wants another load than planned. Run it on one datacenter, "
                    "and see 'Shapes without live control' in the manual for other reasons why it is planned"
                )
            if order is None:
                return
            at = next_tick


def plan(runner: SimulatedRunner, directory: str, is_forecast: bool) -> dict[str, Any]:
    planned = evaluate(runner, runner.record_plan, directory, PLANNING_MAX_S, is_forecast)
    return {**planned, "check_shape": partial(runner.check_plan, planned["ticks"])}


def forecast_first_ramp(runner: SimulatedRunner, directory: str) -> dict[str, Any]:
    simulation = partial(simulate, runner.environment, runner.tick, ENDLESS_S, ramps_max=1)
    return evaluate(runner, simulation, directory, FIRST_RAMP_MAX_S, is_forecast=True)


def forecast_remainder(runner: SimulatedRunner, directory: str) -> dict[str, Any]:
    """Continues a shape from where its test was stopped."""
    simulation = partial(simulate, runner.environment, runner.tick_without_reset, ENDLESS_S)
    return evaluate(runner, simulation, directory, REMAINDER_MAX_S, is_forecast=True)


def evaluate(
    runner: SimulatedRunner, simulation: Callable[[], dict[str, Any]], directory: str, limit_s: int, is_forecast: bool
) -> dict[str, Any]:
    """Runs the shape in a copy of this process, so that it leaves no trace in the test."""
    fork, wait = get_original("os", ["fork", "waitpid"])
    path = os.path.join(directory, "shape.json")
    child = fork()
    if child == 0:
        try:
            with open(path, "w", encoding="utf-8") as file:
                signal.signal(signal.SIGALRM, signal.SIG_DFL)
                signal.alarm(limit_s)
                isolate_process()
                if is_forecast:
                    revoke_descriptors(keep={1, 2, file.fileno()})
                json.dump(simulate_in_child(runner, simulation, is_forecast), file)
        finally:
            signal.raise_signal(signal.SIGKILL)

    with contextlib.suppress(ChildProcessError):  # gevent may have collected it.
        wait(child, 0)
    try:
        with open(path, encoding="utf-8") as file:
            planned: dict[str, Any] = json.load(file)
    except (OSError, ValueError) as error:
        raise Refusal(f"the shape crashed, or gave no plan within {limit_s} s, but {FIXED_LOAD}") from error

    if "refused" in planned:
        raise Refusal(planned["refused"])
    return planned


def isolate_process() -> None:
    # The shape must not write to the terminal, a log, or a connection that the file has opened.
    nowhere = os.open(os.devnull, os.O_WRONLY)
    for output in (1, 2):
        os.dup2(nowhere, output)
    logging.disable()
    for kind in (socket.socket, ssl.SSLSocket):
        for method in ("send", "sendall"):
            setattr(kind, method, lambda *_: refuse("uses the network"))
    sys.dont_write_bytecode = True
    sys.addaudithook(forbid_side_effects)


def revoke_descriptors(keep: set[int]) -> None:
    """Audit events miss the files that are already open, and the I/O of extensions such as database drivers."""
    # Both reading and writing fail on a directory.
    unusable = os.open("/", os.O_RDONLY)
    for descriptor in set(fork_hazards.open_descriptors()) - keep:
        os.dup2(unusable, descriptor)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))
    sys.addaudithook(note_opened_file)


def note_opened_file(event: str, _: tuple[Any, ...]) -> None:
    if event in ("open", "sqlite3.connect"):
        refused_actions.add("opens a file")


def simulate_in_child(
    runner: SimulatedRunner, simulation: Callable[[], dict[str, Any]], is_forecast: bool
) -> dict[str, Any]:
    vars(runner.environment).update(runner=runner, stats=AbsentStatistics())
    refused_actions.clear()
    try:
        with runner.attached():
            planned = simulation()
        if is_forecast and refused_actions:
            refuse(min(refused_actions))
        return planned
    except BaseException as error:
        return {"refused": str(error) if isinstance(error, Refusal) else f"the shape failed: {describe(error)}"}


def forbid_side_effects(event: str, arguments: tuple[Any, ...]) -> None:
    if event in SIDE_EFFECTS:
        refuse(SIDE_EFFECTS[event])
    if event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR):
        refuse("changes a file")
