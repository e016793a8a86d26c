"""The part that a process plays in a job. Locust's runners keep their classes, because files test for them."""

from __future__ import annotations

import gc
import json
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import Any

import gevent
from gevent.event import Event
from locust import runners
from locust.env import Environment

from . import frames, recording
from .errors import caller, describe
from .schedule import FIXED_LOAD, Timeline
from .users import Users

# On a full machine, the engine must get a core first, or its waits would look like latency.
NICENESS = 5
logger = logging.getLogger("locust.runners")


def runner_of(environment: Environment) -> runners.Runner:
    assert environment.runner
    return environment.runner


class Role:
    """Keeps the runner's state and fires its events, as one job starts, ramps, and stops."""

    POLL_S = 0.02

    def __init__(self, environment: Environment, timeline: Timeline) -> None:
        self.environment = environment
        self.runner = runner_of(environment)
        self.timeline = timeline

        # These tell which of `test_start`, `test_stopping`, and `test_stop` have begun to fire.
        self.has_begun = self.is_stopping = self.has_stopped = False
        self.is_announced = Event()
        # The runner has stopped, but the job stays for another start.
        self.is_paused = False
        # The job is ending, so the load must not change any more.
        self.is_closing = False
        self.is_ended_early = False
        self.is_over = Event()
        # Both the engine and the client can report the end of the load, but a greenlet starts only once.
        self.stopper = gevent.Greenlet(self.stop)

    def end_test(self, kind: int, why: str) -> None:
        """Ends the job early, with the frame `QUIT` or `FAILED`."""
        raise NotImplementedError

    def is_reached(self, created: int, users: int) -> bool | None:
        """Whether a planned ramp is complete, or `None` if only the clock can tell."""
        raise NotImplementedError

    def has_users(self, count: int) -> bool:
        """Whether the engine has carried out the command for this number of users."""
        raise NotImplementedError

    def user_counts(self) -> dict[str, int]:
        return self.runner.user_classes_count

    def prepare_step(self, before: dict[str, int], users: dict[str, int]) -> dict[str, int]:
        """Returns the VUs by class that the job needs for these users."""
        raise NotImplementedError

    def hold_calling_user(self) -> None:
        """A task that has ended the test must not continue, unless it has a stop timeout."""
        if gevent.getcurrent() in self.runner.user_greenlets and not self.environment.stop_timeout:
            self.is_announced.wait()
            gevent.sleep(1)  # The stop of this user interrupts it.

    def complete_ramp_on_workers(self, users: int) -> None:
        """Fires `spawning_complete` in the other processes, if any. They follow a planned ramp by themselves."""

    def is_sending(self) -> bool:
        return self.timeline.now > 0 and not self.is_closing

    def wait_until(self, condition: Callable[[], bool]) -> None:
        while not (self.is_closing or condition()):
            gevent.sleep(self.POLL_S)

    def quit(self, **_: object) -> None:
        if not (self.is_closing and self.is_stopping):
            self.end_test(frames.QUIT, f"the locustfile ended the test{caller()}")

    def expect_end(self) -> None:
        self.is_closing = self.is_ended_early = True

    def mix(self) -> list[object]:
        return [(kind, kind.weight, kind.fixed_count) for kind in self.environment.user_classes]

    def begin(self) -> None:
        self.has_begun = True
        timeline = self.timeline
        if timeline.marks:
            _at, _created, users = timeline.marks[-1]
            self.runner.target_user_count = round(users * timeline.share)

        planned_mix = self.mix()
        self.fire_start()
        if (timeline.has_plan or timeline.marks) and planned_mix != self.mix():
            self.end_test(frames.FAILED, f"a listener of `test_start` changes the user classes, but {FIXED_LOAD}")

        self.apply_host()
        if not self.is_stopping:
            self.runner.state = runners.STATE_SPAWNING
            if timeline.order:
                self.begin_ramp(timeline.order.users, timeline.order.spawn_rate)
            self.follow()

    def fire_start(self) -> None:
        self.environment.stats.clear_all()
        self.runner.exceptions = {}
        self.environment._filter_tasks_by_tags()
        try:
            self.environment.events.test_start.fire(environment=self.environment)
        except Exception as error:  # Locust lets only its own pass, such as StopTest.
            logger.error("%s", error)
            logger.warning("Stopping Locust...")
            self.end_test(frames.QUIT, describe(error))

    def apply_host(self) -> None:
        for kind in self.environment.user_classes if self.environment.host else ():
            kind.host = self.environment.host

    def begin_ramp(self, users: int, spawn_rate: float) -> None:
        self.runner.state = runners.STATE_SPAWNING
        self.apply_host()
        logger.info("Ramping to %d users at a rate of %.2f per second", users, spawn_rate)

    def complete_ramp(self, users: int) -> None:
        counts = self.user_counts()
        logger.info("All users spawned: %s (%d total users)", json.dumps(counts, sort_keys=True), sum(counts.values()))
        self.environment.events.spawning_complete.fire(user_count=users)

    def follow(self) -> None:
        """Completes the planned ramps that are due."""
        try:
            while not self.is_stopping and self.timeline.is_complete(self.is_reached):
                _at, _created, users = self.timeline.marks.pop()
                self.runner.target_user_count = round(users * self.timeline.share)
                self.complete_ramp(users)
        except Exception as error:
            self.end_test(frames.FAILED, describe(error))

    def abandon_plan(self) -> None:
        self.timeline.marks.clear()
        self.timeline.order = None

    def pause(self, remove_users: Callable[[], None]) -> None:
        self.announce_stop()
        remove_users()
        self.wait_until(self.is_idle)
        if not self.is_closing:
            self.fire_stop()
            self.is_paused = True

    def is_idle(self) -> bool:
        return self.runner.user_count == 0

    def resume(self) -> None:
        self.has_begun = self.is_stopping = self.has_stopped = self.is_paused = False
        self.is_announced.clear()
        self.begin()

    def announce_stop(self) -> None:
        """Returns when the listeners of `test_stopping` have run, whichever call has run them."""
        if not self.is_stopping:
            self.is_stopping = True
            try:
                if self.has_begun:
                    self.environment.events.test_stopping.fire(environment=self.environment)
            finally:
                self.runner.final_user_classes_count = self.user_counts()
                self.runner.state = runners.STATE_CLEANUP
                self.is_announced.set()
        self.is_announced.wait()

    def fire_stop(self) -> None:
        if not self.has_stopped:
            self.has_stopped = True
            self.announce_stop()
            self.runner.user_greenlets.kill(block=False)
            self.runner.state = runners.STATE_STOPPED
            if self.has_begun:
                self.environment.events.test_stop.fire(environment=self.environment)

    def stop(self) -> None:
        """Runs when the load of the job has ended."""
        self.is_closing = True
        try:
            self.fire_stop()
        finally:
            self.is_over.set()

    def shut_down(self) -> None:
        """Locust's main function continues when the runner has no greenlets left."""
        try:
            if not self.is_over.is_set():
                self.stop()
        finally:
            self.runner.greenlet.kill(block=False)


class UserHost(Role):
    """A runner with users."""

    def __init__(self, users: Users, timeline: Timeline, follows_plan: bool) -> None:
        super().__init__(users.environment, timeline)
        self.link = users.link
        self.follows_plan = follows_plan
        self.users = users
        users.prepare_job(self.follow)
        self.stopping: list[tuple[int, bool]] = []
        self.link.handlers.update({frames.PING: self.on_ping, frames.STOP: self.on_stop})

        steps = [(at, name, count) for name, changes in timeline.changes.items() for at, count in changes]
        for _at, name, count in sorted(steps) if follows_plan else ():
            users.order.expect(name, count)

    def prepare_step(self, before: dict[str, int], users: dict[str, int]) -> dict[str, int]:
        self.users.order.counts = dict(before)
        for name, count in sorted(users.items()):
            self.users.order.expect(name, count)
        return users

    def abandon_plan(self) -> None:
        super().abandon_plan()
        self.users.order.expected.clear()

    def begin(self) -> None:
        super().begin()
        self.users.dropouts = 0
        prepare_process()
        self.link.send(frames.READY)

    def end_test(self, kind: int, why: str) -> None:
        self.expect_end()
        self.link.say(kind, why)
        self.hold_calling_user()

    def expect_end(self) -> None:
        super().expect_end()
        self.users.is_halted = True

    def has_users(self, count: int) -> bool:
        return self.runner.user_count <= count <= self.runner.user_count + self.users.dropouts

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
        self.users.inspect_tasks()
        self.timeline.advance_to(*frames.SECONDS.unpack(payload))
        if self.timeline.now and self.timeline.is_complete(self.is_reached):
            gevent.spawn(self.follow)

    def on_stop(self, number: int, payload: bytes) -> None:
        is_forced, is_over = map(bool, payload)
        self.is_closing |= is_over
        if not is_over or self.is_announced.is_set():
            self.users.stop(number, is_forced)
            return
        self.stopping.append((number, is_forced))
        if len(self.stopping) == 1:
            gevent.spawn(self.announce_stop).rawlink(lambda _: self.stop_announced())

    def stop_announced(self) -> None:
        for number, is_forced in self.stopping:
            self.users.stop(number, is_forced)


class StandaloneWorker(UserHost):
    """The role of `--worker`."""

    def __init__(self, users: Users, timeline: Timeline, follows_plan: bool) -> None:
        super().__init__(users, timeline, follows_plan)
        self.has_begun = True

    def fire_start(self) -> None:
        """Locust's own runner has done this, when the master's first message arrived."""

    def fire_stop(self) -> None:
        try:
            super().fire_stop()
        finally:
            # If a signal has ended the job, Locust would leave without a last report.
            assert isinstance(self.runner, runners.WorkerRunner)
            self.runner._send_stats()


@cache
def prepare_process() -> None:
    """Runs before the first load of a process."""
    os.nice(NICENESS)
    gc.freeze()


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
