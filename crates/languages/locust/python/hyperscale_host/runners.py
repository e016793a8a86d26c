"""Takes the control of the load from Locust's runners. Their classes stay, because files test for them."""

from __future__ import annotations

import gc
import logging
import os
from contextlib import suppress
from typing import Any

import gevent
from gevent.event import Event
from locust import runners

from . import frames, recording
from .errors import Refusal, caller, describe
from .link import Link
from .schedule import Timeline
from .users import Users

# On a full machine, the engine must get a core first, or its waits would look like latency.
NICENESS = 5


class Role:
    """The start and the stop of a test, as each kind of runner sees them."""

    def __init__(self, environment: Any, timeline: Timeline) -> None:
        self.environment, self.runner, self.timeline = environment, environment.runner, timeline
        self.has_begun = self.is_stopping = self.has_stopped = False
        self.is_announced = Event()
        self.runner.quit = self.runner.stop = self.quit
        self.runner.start = self.runner.spawn_users = self.runner.stop_users = self.refuse_control

    def end_test(self, kind: int, why: str) -> None:
        raise NotImplementedError

    def is_reached(self, created: int, users: int) -> bool | None:
        raise NotImplementedError

    def quit(self, **_: Any) -> None:
        if not self.is_stopping:
            self.end_test(frames.QUIT, f"the locustfile ended the test{caller()}")

    def refuse_control(self, *_: Any, **__: Any) -> None:
        why = f"the locustfile changes the number of users{caller()}; use a LoadTestShape, or `StopUser`"
        self.end_test(frames.FAILED, why)

    def mix(self) -> list[Any]:
        return [(it, it.weight, it.fixed_count) for it in self.environment.user_classes]

    def begin(self) -> None:
        environment, mix, self.has_begun = self.environment, self.mix(), True
        self.runner.target_user_count = (
            round(self.timeline.marks[-1][2] * self.timeline.share) if self.timeline.marks else 0
        )
        environment.stats.clear_all()
        environment._filter_tasks_by_tags()
        try:
            environment.events.test_start.fire(environment=environment)
        except Exception as error:  # Locust lets only its own pass, such as StopTest.
            self.end_test(frames.QUIT, describe(error))
        if mix != self.mix():
            why = "a listener of `test_start` changes the user classes or their weights; do that in one of `init`"
            self.end_test(frames.FAILED, why)
        for kind in environment.user_classes if environment.host else ():
            kind.host = environment.host
        self.runner.state = runners.STATE_SPAWNING
        self.follow()

    def follow(self) -> None:
        try:
            if not self.is_stopping:
                self.timeline.advance(self.is_reached)
        except (Refusal, Exception) as error:
            self.end_test(frames.FAILED, describe(error))

    def announce_stop(self) -> None:
        """Returns when the listeners of `test_stopping` have run, whichever call has run them."""
        if not self.is_stopping:
            self.is_stopping = True
            try:
                if self.has_begun:
                    self.environment.events.test_stopping.fire(environment=self.environment)
            finally:
                self.runner.final_user_classes_count = self.runner.user_classes_count
                self.runner.state = runners.STATE_CLEANUP
                self.is_announced.set()
        self.is_announced.wait()

    def stop(self) -> None:
        if not self.has_stopped:
            self.has_stopped = True
            self.announce_stop()
            self.runner.user_greenlets.kill(block=False)
            self.runner.state = runners.STATE_STOPPED
            if self.has_begun:
                self.environment.events.test_stop.fire(environment=self.environment)

    def shut_down(self) -> None:
        """Locust's main function continues when the runner has no greenlets left."""
        try:
            self.stop()
        finally:
            self.runner.greenlet.kill(block=False)


class UserHost(Role):
    """A runner with users."""

    def __init__(self, environment: Any, timeline: Timeline, link: Link, follows_plan: bool) -> None:
        super().__init__(environment, timeline)
        self.link, self.follows_plan = link, follows_plan
        self.users = Users(link, environment, self.follow)
        self.stopping: list[tuple[int, bool]] = []
        link.handlers.update({frames.PING: self.on_ping, frames.STOP: self.on_stop})

    def begin(self) -> None:
        super().begin()
        os.nice(NICENESS)
        gc.freeze()
        self.link.send(frames.READY)

    def end_test(self, kind: int, why: str) -> None:
        self.users.is_halted = True
        self.link.say(kind, why)
        self.hold_calling_user()

    def hold_calling_user(self) -> None:
        """A task that has ended the test must not continue, unless it has a stop timeout."""
        if gevent.getcurrent() in self.runner.user_greenlets and not self.environment.stop_timeout:
            self.is_announced.wait()
            gevent.sleep(1)  # The stop of this user interrupts it.

    def is_reached(self, created: int, users: int) -> bool | None:
        return self.users.created >= created and len(self.users.seats) <= users if self.follows_plan else None

    def stop(self) -> None:
        # A listener of `test_stop` may wait for a thread pool.
        self.link.interrupt_waiters()
        try:
            super().stop()
        finally:
            recording.cut_calls()

    def on_ping(self, _: int, payload: bytes) -> None:
        self.link.pong()
        timeline = self.timeline
        (timeline.now,) = frames.SECONDS.unpack(payload)
        if timeline.now and (timeline.next_tick <= timeline.now or timeline.is_complete(self.is_reached)):
            gevent.spawn(self.follow)

    def on_stop(self, number: int, payload: bytes) -> None:
        is_forced, is_over = map(bool, payload)
        if not is_over or self.is_announced.is_set():
            self.users.stop(number, is_forced)
            return
        self.stopping.append((number, is_forced))
        if len(self.stopping) == 1:
            gevent.spawn(self.announce_stop).rawlink(lambda _: self.stop_announced())

    def stop_announced(self) -> None:
        for number, is_forced in self.stopping:
            self.users.stop(number, is_forced)


def wait_despite_exits(greenlets: Any) -> None:
    """Joins a greenlet or a group in the main greenlet, to which gevent passes each further call of `sys.exit()`."""
    while True:
        with suppress(SystemExit):
            greenlets.join()
            return


def quieten(is_like_locust: bool, is_first: bool) -> None:
    """Leaves out what Hyperscale's own summary says, and what is not true of it."""
    runners.CPU_WARNING_THRESHOLD = float("inf") if not is_like_locust else runners.CPU_WARNING_THRESHOLD  # type: ignore[assignment]
    seen: set[Any] = set()

    def is_new(record: logging.LogRecord) -> bool:
        stack = tuple(line for line in record.getMessage().splitlines() if line.startswith("  File "))
        was_seen = stack in seen
        seen.add(stack)
        return not was_seen

    if not (is_like_locust and is_first):
        for name in ("locust.main", "locust.runners", "locust.stats_logger"):
            logging.getLogger(name).addFilter(lambda record: record.levelno > logging.INFO)
    if not is_like_locust:
        for name in ("locust.user.task", "locust.user.users"):
            logging.getLogger(name).addFilter(is_new)
