"""Evaluates a shape in advance with a false clock, for a job that cannot take commands, and for `hyperscale plan`."""

from __future__ import annotations

import contextlib
import datetime
import json
import logging
import os
import signal
import socket
import ssl
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn

import gevent
from gevent.monkey import get_original
from locust import LoadTestShape
from locust.env import Environment

from .errors import Refusal, caller, describe
from .schedule import ENDLESS_S, FIXED_LOAD, Order, simulate

PLANNING_MAX_S = 100
# Python's audit events for the side effects that would outlast the process that plans.
SIDE_EFFECTS = {
    **dict.fromkeys(["socket.__new__", "socket.connect", "socket.sendto"], "uses the network"),
    **dict.fromkeys(["os.system", "os.fork", "os.exec", "os.posix_spawn", "subprocess.Popen"], "runs a program"),
    **dict.fromkeys(["os.kill", "os.killpg"], "sends a signal"),
    **dict.fromkeys(["os.remove", "os.rename", "os.mkdir", "os.rmdir"], "changes a file"),
}


def refuse(action: str) -> NoReturn:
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

    def __getattr__(self, name: str) -> NoReturn:
        refuse(f"reads `runner.{name}`")

    def since(self, zero: float) -> float:
        return zero + self.now

    def sleep(self, seconds: float = 0) -> None:
        self.now += seconds

    def replace_clocks(self) -> None:
        fakes: dict[int, Callable[..., Any]] = {id(time.sleep): self.sleep, id(gevent.sleep): self.sleep}
        for clock in (time.time, time.monotonic, time.perf_counter):
            fakes[id(clock)] = partial(self.since, clock())

        real = datetime.datetime
        methods: dict[str, Any] = {
            "now": lambda tz=None: real.fromtimestamp(time.time(), tz),
            "utcnow": lambda: real.fromtimestamp(time.time(), datetime.timezone.utc).replace(tzinfo=None),
        }
        fakes[id(real)] = type("datetime", (real,), methods)

        for scope in (vars(time), vars(datetime), vars(gevent), self.shape.tick.__globals__):
            scope.update({name: fakes[id(value)] for name, value in scope.items() if id(value) in fakes})

    def tick(self, at: float, users: int) -> tuple[Order | None, float]:
        """Returns the shape's order, and the time of its next tick."""
        if at == 0:
            self.shape.reset_time()
        # Locust is always a little late, which decides comparisons such as `run_time > 60`.
        self.now = at + 0.001
        self.user_count = users

        order = self.shape.tick()
        return None if order is None else Order(*order), max(at + 1, self.now)


def plan(environment: Environment, shape: LoadTestShape, directory: str) -> dict[str, Any]:
    """Runs the shape in a copy of this process, so that it leaves no trace in the test."""
    fork, wait = get_original("os", ["fork", "waitpid"])
    path = os.path.join(directory, "shape.json")
    child = fork()
    if child == 0:
        try:
            with open(path, "w", encoding="utf-8") as file:
                json.dump(plan_in_child(environment, shape), file)
        finally:
            signal.raise_signal(signal.SIGKILL)

    with contextlib.suppress(ChildProcessError):  # gevent may have collected it.
        wait(child, 0)
    try:
        with open(path, encoding="utf-8") as file:
            planned: dict[str, Any] = json.load(file)
    except (OSError, ValueError) as error:
        raise Refusal(f"the shape crashed, or gave no plan within {PLANNING_MAX_S} s, but {FIXED_LOAD}") from error

    if "refused" in planned:
        raise Refusal(planned["refused"])
    return planned


def plan_in_child(environment: Environment, shape: LoadTestShape) -> dict[str, Any]:
    signal.alarm(PLANNING_MAX_S)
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

    runner = SimulatedRunner(environment, shape)
    runner.replace_clocks()
    vars(shape).update(runner=runner)
    vars(environment).update(runner=runner, stats=AbsentStatistics())
    try:
        return simulate(environment, runner.tick, ENDLESS_S)
    except BaseException as error:
        return {"refused": str(error) if isinstance(error, Refusal) else f"the shape failed: {describe(error)}"}


def forbid_side_effects(event: str, arguments: tuple[Any, ...]) -> None:
    if event in SIDE_EFFECTS:
        refuse(SIDE_EFFECTS[event])
    if event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR):
        refuse("changes a file")
