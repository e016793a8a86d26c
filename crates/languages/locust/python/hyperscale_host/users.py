"""Starts and stops users for the engine, and lets each of their tasks wait for its grant."""

from __future__ import annotations

import json
import logging
from collections import defaultdict, deque
from collections.abc import Callable
from functools import partial
from time import monotonic
from types import SimpleNamespace
from typing import Any

import gevent
from gevent import GreenletExit, getcurrent
from gevent.event import Event
from gevent.hub import Waiter
from gevent.lock import Semaphore
from locust import User
from locust.runners import STATE_CLEANUP, logger
from locust.user.task import LOCUST_STATE_STOPPING, DefaultTaskSet, TaskSet

from . import errors, frames
from .blocking import INSPECTION_S, STUCK_S, Blocking, blocked_at, habits
from .link import Link

# A constructor waits this long for the users that Locust would have created before it.
TURN_WAIT_S = 0.5
REPORTED = "_hyperscale_is_reported"
# For each class, the longest time that a task has needed to reach a successful event or its end.
longest_waits: defaultdict[str, float] = defaultdict(float)


class Seat:
    """The engine's VU of a user."""

    __slots__ = (
        "number kind user greenlet waiter has_grant is_in_task is_killed is_gone has_cut_call "
        "is_dismissed has_sent calls spawned active_at blocking"
    ).split()

    def __init__(self, number: int, kind: str) -> None:
        self.number, self.kind = number, kind
        self.user: Any = None
        self.greenlet: Any = None
        self.waiter: Any = None
        self.has_grant = self.is_killed = self.is_gone = self.is_dismissed = False
        # Its client has fired an event for the call that the stop has interrupted.
        self.has_cut_call = False
        # Whether its latest task has sent a request; None before the first one.
        self.has_sent: bool | None = None
        # Also during `on_start`. A `wait()` there is a plain sleep.
        self.is_in_task = True
        # Requests of its own greenlet whose event has not fired, by number.
        self.calls: dict[int, Any] = {}
        # Calls of the greenlets that it has spawned, which can outlive it.
        self.spawned: list[Any] = []
        self.active_at = monotonic()
        self.blocking = Blocking()

    def note_request(self) -> None:
        if self.has_sent is False and self.is_in_task:
            self.has_sent = True

    def note_progress(self, is_normal: bool, response_seconds: float = 0) -> None:
        before, self.active_at = self.active_at, monotonic()
        if self.blocking.seconds:
            self.blocking.end_wait(self.kind, self.active_at - before - response_seconds)
        if self.active_at - before > longest_waits[self.kind] and is_normal and self.is_in_task:
            longest_waits[self.kind] = self.active_at - before

    def overdue_wait(self) -> str | None:
        """A call of an own client that never returns fires no event, so only its task shows it."""
        limit = max(STUCK_S, 2 * longest_waits[self.kind])
        if not (self.is_in_task and monotonic() - self.active_at > limit) or self.spawned:
            return None
        where = blocked_at(self.greenlet)
        if where is None:
            return None
        return f"a task was stuck{where} when its user stopped; for thresholds, that is an unanswered request"

    def is_working_beside(self, greenlet: Any) -> bool:
        return greenlet is not self.greenlet and self.is_in_task and not self.is_killed


class CreationOrder:
    """Locust creates the users of a step by the names of their classes, but the engine starts all classes at once."""

    def __init__(self, classes: list[type[User]]) -> None:
        self.has_constructors = any(map(has_own_constructor, classes))
        self.counts: dict[str, int] = {}
        # The class of each user that is expected next.
        self.expected: deque[str] = deque()
        self.next_class = Event()

    def expect(self, name: str, count: int) -> None:
        """Notes the new number of users of a class."""
        if self.has_constructors:
            self.expected.extend([name] * (count - self.counts.get(name, 0)))
            self.counts[name] = count

    def await_turn(self, name: str) -> None:
        while self.expected and self.expected[0] != name:
            if not self.next_class.wait(TURN_WAIT_S):
                self.expected.clear()
        if not self.expected:
            return

        self.expected.popleft()
        if not self.expected or self.expected[0] != name:
            self.next_class.set()
            self.next_class = Event()


class Users:
    def __init__(self, link: Link, environment: Any) -> None:
        self.link, self.environment = link, environment
        self.on_created: Callable[[], None] = lambda: None
        self.seats: dict[int, Seat] = {}
        self.created = 0
        # The users that have ended without being told to. The engine does not replace them.
        self.dropouts = 0
        self.order = CreationOrder([])
        self.constructor_lock = Semaphore()
        # Set once the file has ended the test. No further task starts.
        self.is_halted = False
        # Whether `StopTest` in a constructor is a normal end, as in Locust.
        self.allows_stop_test = False
        # Set if the process has missed messages of the master. Its users may then stop for lack of data.
        self.lacks_messages = False
        self.next_inspection = 0.0
        link.handlers.update({frames.START: self.on_start, frames.GRANT: self.on_grant})
        environment.events.user_error.add_listener(self.on_error)
        self.patch_tasks()

    def prepare_job(self, on_created: Callable[[], None]) -> None:
        self.on_created = on_created
        self.seats.clear()
        self.order = CreationOrder(self.environment.user_classes)
        self.created = self.dropouts = 0
        self.is_halted = False

    def on_start(self, number: int, name: bytes) -> None:
        seat = self.seats[number] = Seat(number, name.decode())
        self.run_in(seat, gevent.spawn(self.create, seat))

    def run_in(self, seat: Seat, greenlet: Any) -> None:
        seat.greenlet, greenlet._hyperscale_seat = greenlet, seat
        greenlet.rawlink(lambda _: self.on_gone(seat, greenlet))

    def create(self, seat: Seat) -> None:
        """Locust runs one constructor at a time, and files rely on that, for example to number their accounts."""
        # A user that only waits for its turn is not stuck.
        seat.is_in_task = False
        self.order.await_turn(seat.kind)
        with self.constructor_lock:
            seat.is_in_task = True
            seat.active_at = monotonic()
            self.construct(seat)

    def construct(self, seat: Seat) -> None:
        if self.is_halted:
            return
        if logger.isEnabledFor(logging.DEBUG):
            running = json.dumps(self.environment.runner.user_classes_count)
            logger.debug("Spawning additional %s (%s already running)...", json.dumps({seat.kind: 1}), running)

        try:
            kind = self.environment.user_classes_by_name[seat.kind]
            user = object.__new__(kind)
            user._hyperscale_seat = seat  # Its constructor may send requests.
            user.__init__(self.environment)
        except Exception as error:
            self.is_halted = True
            is_stop = self.allows_stop_test and type(error).__name__ == "StopTest"
            if is_stop:
                logger.error("%s", error)
                logger.warning("Stopping Locust...")
            ending = frames.QUIT if is_stop else frames.FAILED
            self.link.say(ending, f"cannot create a user of {seat.kind}: {errors.describe(error)}")
            return
        user.start(self.environment.runner.user_greenlets)
        seat.user = user
        self.run_in(seat, user._greenlet)
        self.created += 1
        self.on_created()

    def on_gone(self, seat: Seat, greenlet: Any) -> None:
        if greenlet is not seat.greenlet:
            return
        # The main greenlet gets a `SystemExit` too, and decides what it means.
        has_raised = greenlet.exception is not None and not isinstance(greenlet.exception, SystemExit)
        if has_raised and not hasattr(greenlet.exception, REPORTED):
            self.link.say(frames.EXCEPTION, errors.describe(greenlet.exception), seat.number)
        settle(seat)
        for call in seat.spawned if self.environment.runner.state == STATE_CLEANUP else ():
            call.cut(b"cancelled")
        seat.is_gone = True
        if self.seats.get(seat.number) is not seat:  # It belongs to an earlier job.
            return
        del self.seats[seat.number]
        self.dropouts += not seat.is_dismissed
        has_failed = has_raised or self.lacks_messages
        self.link.send(frames.GONE, seat.number, bytes([has_failed, bool(seat.has_sent)]))

    def on_error(self, user_instance: Any = None, exception: Any = None, **_: Any) -> None:
        user = user_instance.user if isinstance(user_instance, TaskSet) else user_instance
        seat = getattr(user, "_hyperscale_seat", None)
        if isinstance(exception, BaseException):
            vars(exception)[REPORTED] = True
        text = errors.describe(exception) if isinstance(exception, BaseException) else str(exception)
        self.link.say(frames.EXCEPTION, text, seat.number if seat else 0)

    def on_grant(self, number: int, _: bytes) -> None:
        seat = self.seats.get(number)
        if seat and seat.waiter and not self.is_halted:
            seat.waiter.switch(None)
            # gevent would remove an ended user only after this batch of grants, whose tasks may read `user_count`.
            if not seat.greenlet:
                self.environment.runner.user_greenlets.discard(seat.greenlet)

    def stop(self, number: int, is_forced: bool) -> None:
        seat = self.seats.get(number)
        if seat is None or seat.is_killed:
            return
        seat.is_dismissed = True
        if not is_forced and seat.user and not seat.waiter and seat.user._state == "running":
            seat.user._state = LOCUST_STATE_STOPPING
            return
        # The engine itself counts the time of an unfinished `on_start`.
        warning, waited = seat.overdue_wait(), 0 if seat.has_sent is None else monotonic() - seat.active_at
        seat.is_killed, seat.active_at = True, monotonic()
        seat.greenlet.kill(block=False)
        if warning:
            self.link.hub.loop.run_callback(self.report_stuck, seat, waited, warning)

    def stop_all(self) -> None:
        """Stops the users of a process that leaves the test, and waits for their `on_stop`."""
        greenlets = [seat.greenlet for seat in self.seats.values()]
        if timeout := self.environment.stop_timeout:
            for number in list(self.seats):
                self.stop(number, is_forced=False)
            gevent.joinall(greenlets, timeout)

        for number in list(self.seats):
            self.stop(number, is_forced=True)
        gevent.joinall(greenlets)

    def report_stuck(self, seat: Seat, waited: float, warning: str) -> None:
        if not seat.has_cut_call:
            self.link.send(frames.STUCK, seat.number, frames.SECONDS.pack(waited) + frames.text(warning))

    def inspect_tasks(self) -> None:
        """Looks at the tasks that have not made progress lately. It may be called more often than needed."""
        now = monotonic()
        if now < self.next_inspection:
            return
        self.next_inspection = max(self.next_inspection + INSPECTION_S, now)

        for seat in self.seats.values():
            # The engine itself counts the time of `on_start`.
            is_waiting = seat.is_in_task and now - seat.active_at > INSPECTION_S and seat.has_sent is not None
            if is_waiting and not (seat.calls or seat.spawned):
                seat.blocking.inspect(seat.greenlet)

    def report_delay(self, seat: Seat) -> None:
        blocking, seat.blocking = seat.blocking, Blocking()
        warning = f"a task was stuck{blocking.place}, outside of any request that it reports"
        self.link.send(frames.DELAYED, seat.number, frames.SECONDS.pack(blocking.stuck_seconds) + frames.text(warning))

    def end_task(self, seat: Seat) -> None:
        seat.has_grant = seat.is_in_task = False
        seat.blocking.seconds = 0.0
        if seat.blocking.stuck_seconds:
            self.report_delay(seat)

    def patch_tasks(self) -> None:
        send, pack = self.link.send, frames.SECONDS.pack
        run, execute = TaskSet.run, TaskSet.execute_next_task

        def await_grant(seat: Seat, wait: float) -> None:
            if seat.calls:
                settle(seat)
            send(frames.DONE, seat.number, pack(wait))
            seat.waiter = Waiter()
            try:
                seat.waiter.get()
            finally:
                seat.waiter = None
            seat.has_grant, seat.has_sent, seat.active_at = True, False, monotonic()

        def run_tasks(tasks: Any) -> None:
            seat = tasks._user._hyperscale_seat
            if seat and not seat.is_killed:
                seat.is_in_task = False
                await_grant(seat, 0)
            run(tasks)  # type: ignore[no-untyped-call]

        def execute_granted(tasks: Any) -> None:
            seat = getattr(tasks._user, "_hyperscale_seat", None)
            if seat is None or seat.greenlet is not getcurrent():
                execute(tasks)  # type: ignore[no-untyped-call]
                return
            if seat.is_killed:  # A bare `except` has swallowed the stop.
                raise GreenletExit
            if not seat.has_grant:
                await_grant(seat, 0)
            # Entering a nested TaskSet belongs to its first task.
            is_nested = isinstance(tasks._task_queue[0], type)
            seat.has_grant, seat.is_in_task = is_nested, not is_nested
            try:
                execute(tasks)  # type: ignore[no-untyped-call]
                seat.note_progress(True)
                habits[seat.kind].tasks += 1
            finally:
                self.end_task(seat)

        def sleep(tasks: Any, seconds: float) -> None:
            seat = getattr(tasks._user, "_hyperscale_seat", None)
            if seat is None or seat.is_in_task or seat.is_killed or seat.greenlet is not getcurrent():
                gevent.sleep(seconds)
            else:
                await_grant(seat, max(seconds, 0))

        def call_granted(function: Callable[[Any], object], fixture: Any) -> None:
            """Locust calls a pytest function in a loop of its own, so each call counts as a task."""
            seat = getcurrent()._hyperscale_seat
            if seat.is_killed or seat.user._state == LOCUST_STATE_STOPPING:
                raise GreenletExit
            seat.is_in_task = False
            await_grant(seat, 0)

            seat.has_grant, seat.is_in_task = False, True
            try:
                function(fixture)
                seat.note_progress(True)
                habits[seat.kind].tasks += 1
            finally:
                self.end_task(seat)

        for kind in filter(is_pytest_function, (self.environment.available_user_classes or {}).values()):
            kind.functions = [
                SimpleNamespace(fixturedef=it.fixturedef, obj=partial(call_granted, it.obj)) for it in kind.functions
            ]

        User._hyperscale_seat = None  # type: ignore[attr-defined]
        DefaultTaskSet.run, TaskSet.execute_next_task, TaskSet._sleep = run_tasks, execute_granted, sleep  # type: ignore[misc]


def is_pytest_function(kind: Any) -> bool:
    """Locust makes a class of each test function if a file has no user classes."""
    return bool(kind.run.__module__ == User.__module__ and kind.run.__qualname__ == "PytestUser.run")


def has_own_constructor(kind: type[User]) -> bool:
    return not getattr(kind.__init__, "__module__", "").startswith("locust.")


def settle(seat: Seat) -> None:
    for call in list(seat.calls.values()):
        call.give_up()
