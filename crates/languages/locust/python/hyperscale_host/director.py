"""Turns the calls of Locust's runner into commands for a job.

Locust's main function, its web UI, its keys, a shape, and the file itself all control the load through a few methods
of the runner. A director replaces those methods. Locust's dispatcher and shape worker still make the decisions, in real
time, but the engine starts and stops the users.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic
from typing import Any

import gevent
from gevent.event import Event
from gevent.lock import Semaphore
from locust import User, runners
from locust.dispatch import UsersDispatcher
from locust.env import Environment
from locust.log import greenlet_exception_logger

from . import frames, schedule
from .errors import Refusal, caller, describe
from .job import Job
from .runners import Role, runner_of

# A ramp counts as complete after this time without a change in the number of users, even if some are missing.
PROGRESS_WAIT_S = 10
logger = logging.getLogger("locust.runners")


@dataclass
class Run:
    """A job, with the role that this process has in it."""

    job: Job
    role: Role
    takes_commands: bool
    follows_plan: bool
    # Whether the file has code that could start the test again after `runner.stop()`.
    may_restart: bool
    classes: set[str]
    is_finished: bool = False
    # The highest target of a ramp, and the most users that any step has set.
    requested_users: int = 0
    reached_users: int = 0


class Director:
    """Directs the runs of the web UI, where each start opens a job and each stop finishes it."""

    def __init__(self, environment: Environment, open_run: Callable[[], Run], is_like_locust: bool) -> None:
        self.environment = environment
        self.runner = runner_of(environment)
        self.open_run = open_run
        self.is_like_locust = is_like_locust
        self.is_loaded = Event()
        self.run: Run | None = None
        self.start_lock = Semaphore()
        self.dispatcher: UsersDispatcher | None = None
        # The latest decision, by class.
        self.users: dict[str, int] = {}
        self.first_users_due = 0.0
        self.replace_methods()

    def replace_methods(self) -> None:
        for name in ("start", "start_shape", "spawn_users", "stop_users", "stop", "quit"):
            setattr(self.runner, name, getattr(self, name))

    def start(
        self, user_count: int, spawn_rate: float, wait: bool = False, user_classes: list[type[User]] | None = None
    ) -> None:
        if not self.may_change_load():
            return
        self.end_ramp()
        ramp = self.runner.spawning_greenlet = self.spawn(self.ramp, user_count, spawn_rate, user_classes)

        # Locust's master returns only after the ramp, so its shape gets no ticks meanwhile.
        if isinstance(self.runner, runners.MasterRunner) and self.is_like_locust and self.caller_can_wait():
            ramp.join()

    def start_shape(self) -> None:
        if self.runner.shape_greenlet:
            logger.info("There is an ongoing shape test running. Editing is disabled")
        elif self.may_change_load():
            logger.info("Shape test starting.")
            self.runner.shape_greenlet = self.spawn(self.follow_shape)

    def spawn_users(self, user_classes_spawn_count: dict[str, int], wait: bool = False) -> list[User]:
        """The users are created later, and perhaps in another process, so this cannot return them."""
        if self.may_change_load():
            self.spawn(self.add_users, user_classes_spawn_count)
        return []

    def stop_users(self, user_classes_stop_count: dict[str, int]) -> None:
        self.spawn_users({name: -count for name, count in user_classes_stop_count.items()})

    def stop(self, **_: object) -> None:
        self.end_decisions()
        run = self.run
        if run is None or run.role.is_closing:
            if self.start_lock.locked():
                gevent.spawn(self.finish_opening_run)
            return

        self.finish(run)
        if self.caller_can_wait():
            run.role.is_over.wait()
        else:
            run.role.hold_calling_user()

    def quit(self) -> None:
        # A user that quits is killed while it waits.
        quitter = gevent.spawn(self.stop_and_quit)
        if self.caller_can_wait() and not (self.run and self.run.role.is_stopping):
            quitter.join()
        elif self.run:
            self.run.role.hold_calling_user()

    def cancel(self) -> None:
        with self.start_lock:
            if self.run and not self.run.role.is_closing:
                self.run.role.expect_end()
                self.run.job.send("cancel")

    def stop_and_quit(self) -> None:
        self.stop()
        self.start_lock.wait()
        # The runner's greenlets must stay for the last statistics, also if the run was stopping already.
        if self.run:
            self.run.role.is_over.wait(PROGRESS_WAIT_S + self.environment.stop_timeout)
        self.runner.greenlet.kill(block=False)

    def start_automatically(self, user_count: int, spawn_rate: float) -> None:
        """Handles the start that Locust's main function derives from its options."""
        self.first_users_due = monotonic() + PROGRESS_WAIT_S
        self.start(user_count, spawn_rate)

    def await_first_users(self) -> None:
        """Holds back the web UI after --autostart. Locust starts its first users at once, but a job takes a moment."""
        runner = self.runner
        while monotonic() < self.first_users_due:
            is_ramping = 0 < runner.user_count < runner.target_user_count
            if is_ramping or runner.state not in (runners.STATE_INIT, runners.STATE_SPAWNING):
                self.first_users_due = 0.0
            gevent.sleep(Role.POLL_S)

    def limit_run_time(self, seconds: float, stop: Callable[[], object]) -> gevent.Greenlet:
        """Replaces Locust's timer, because the time for preparing a job must not count."""

        def wait_and_stop() -> None:
            # The start that belongs to this timer runs first, and asks for its job.
            gevent.sleep(Role.POLL_S)
            with self.start_lock:
                run = self.run
            if run:
                run.role.wait_until(run.role.is_sending)

            gevent.sleep(seconds)
            if run is None or self.run is run:
                stop()

        return gevent.spawn(wait_and_stop)

    def may_change_load(self) -> bool:
        return True

    def caller_can_wait(self) -> bool:
        """A user would delay its own stop, and a master's message handler would hold up the workers' replies."""
        current = gevent.getcurrent()
        is_handler = isinstance(self.runner, runners.MasterRunner) and current in self.runner.greenlet
        return self.is_loaded.is_set() and not is_handler and current not in self.runner.user_greenlets

    def spawn(self, decide: Callable[..., None], *arguments: Any) -> gevent.Greenlet:
        def run_until_failure() -> None:
            try:
                decide(*arguments)
            except Refusal as refusal:
                logger.error("%s", refusal)
                self.fail(str(refusal))
            except Exception as error:
                self.fail(f"the locustfile's control of the load failed: {describe(error)}")
                raise

        greenlet = gevent.spawn(run_until_failure)
        greenlet.link_exception(greenlet_exception_logger(logger))
        return greenlet

    def fail(self, why: str) -> None:
        if self.run and not self.run.role.is_closing:
            self.run.role.end_test(frames.FAILED, why)

    def ready_run(self) -> Run:
        """Returns a run whose users can start. The calling greenlet ends if that run ends first."""
        self.is_loaded.wait()
        # The next decision kills this greenlet, which must not interrupt the dialog with the client.
        opener = gevent.spawn(self.open_unless_running)
        run: Run | Refusal = opener.get()
        if isinstance(run, Refusal):
            raise run

        run.role.wait_until(run.role.is_sending)
        if run.role.is_closing:
            raise gevent.GreenletExit
        if run.follows_plan:
            self.take_over(run)
        return run

    def open_unless_running(self) -> Run | Refusal:
        with self.start_lock:
            if self.run and not self.run.role.is_closing:
                return self.run
            if self.run:
                self.run.job.has_ended.wait()

            try:
                self.run = self.open_run()
            except Refusal as refusal:
                return refusal
            self.dispatcher = None
            self.users = {}
            self.runner.state = runners.STATE_SPAWNING
            return self.run

    def take_over(self, run: Run) -> None:
        """Continues from the users that the plan has started so far."""
        run.follows_plan = False
        run.role.abandon_plan()

        self.dispatcher = schedule.new_dispatcher(self.environment)
        planned_users = run.role.timeline.planned_users()
        self.dispatcher.new_dispatch(planned_users, max(planned_users, 1))
        for step in self.dispatcher:
            self.users = dict(step[schedule.NODE])

    def ramp(self, user_count: int, spawn_rate: float, user_classes: list[type[User]] | None) -> None:
        run = self.ready_run()
        self.runner.target_user_count = user_count
        run.role.begin_ramp(user_count, spawn_rate)
        possible_users = schedule.possible_users(user_count, user_classes or self.environment.user_classes)
        run.requested_users = max(run.requested_users, possible_users)

        self.dispatcher = self.dispatcher or schedule.new_dispatcher(self.environment)
        self.dispatcher.new_dispatch(user_count, spawn_rate, user_classes)
        for step in self.dispatcher:
            self.set_users(run, step[schedule.NODE])
        self.complete_ramp(run)

    def complete_ramp(self, run: Run) -> None:
        self.await_users(run.role)
        if not run.role.is_closing:
            run.role.complete_ramp_on_workers(sum(self.users.values()))
        if not run.role.is_closing:
            self.runner.target_user_classes_count = dict(self.users)
            # A listener may start the next ramp, or stop the test.
            self.runner.spawning_greenlet = None
            run.role.complete_ramp(sum(self.users.values()))

    def add_users(self, changes: dict[str, int]) -> None:
        run = self.ready_run()
        self.set_users(run, Counter(self.users) + Counter(changes))

    def move_users(self) -> None:
        """Gives the users of a worker that has quit to the other workers. A ramp does that with its next step."""
        if self.runner.state == runners.STATE_RUNNING:
            self.runner.spawning_greenlet = self.spawn(self.repeat_decision)

    def repeat_decision(self) -> None:
        run = self.ready_run()
        self.set_users(run, self.users)
        self.complete_ramp(run)

    def set_users(self, run: Run, users: dict[str, int]) -> None:
        if run.role.is_closing:
            return
        for name, count in users.items():
            if count and name not in run.classes:
                raise Refusal(f"the class `{name}` was added after the test had started; add it in `init`")

        vus = run.role.prepare_step(self.users, users)
        self.users = dict(users)
        run.reached_users = max(run.reached_users, sum(users.values()))
        run.job.send({"users": vus})

    def await_users(self, role: Role) -> None:
        wanted = sum(self.users.values())
        seen = None
        deadline = 0.0
        while not (role.is_closing or role.has_users(wanted)):
            if seen != self.runner.user_count:
                seen = self.runner.user_count
                deadline = monotonic() + PROGRESS_WAIT_S + self.environment.stop_timeout
            elif monotonic() > deadline:
                return
            gevent.sleep(Role.POLL_S)

    def follow_shape(self) -> None:
        self.ready_run()
        if self.environment.shape_class:
            self.environment.shape_class.reset_time()
        self.runner.shape_last_tick = None
        self.runner.shape_worker()

    def finish(self, run: Run) -> None:
        run.is_finished = True
        run.role.expect_end()
        run.job.send("finish")

    def finish_opening_run(self) -> None:
        with self.start_lock:
            if self.run and not self.run.role.is_closing:
                self.finish(self.run)

    def end_ramp(self) -> None:
        kill_unless_current(self.runner.spawning_greenlet)

    def end_decisions(self) -> None:
        self.end_ramp()
        kill_unless_current(self.runner.shape_greenlet)


class HeadlessDirector(Director):
    """Directs the only job of a headless test. The job begins without being asked to, and may have a plan."""

    def start_automatically(self, user_count: int, spawn_rate: float) -> None:
        if self.run and not self.run.role.timeline.has_plan:
            self.start(user_count, spawn_rate)

    def start_shape(self) -> None:
        if self.run and not self.run.takes_commands:
            # The plan has replaced the shape. Locust's main function waits for this greenlet.
            self.runner.shape_greenlet = gevent.spawn(self.run.job.has_ended.wait)
            timeline = self.run.role.timeline
            if timeline.check_shape:
                self.runner.spawning_greenlet = self.spawn(timeline.check_shape, timeline)
        else:
            super().start_shape()

    def limit_run_time(self, seconds: float, stop: Callable[[], object]) -> gevent.Greenlet:
        """The engine ends the load, so this timer never starts."""
        return gevent.Greenlet(stop)

    def may_change_load(self) -> bool:
        if self.run is None or self.run.takes_commands:
            return True
        self.fail(f"the locustfile changes the number of users{caller()}, but {schedule.FIXED_LOAD}")
        return False

    def open_unless_running(self) -> Run | Refusal:
        assert self.run
        if not self.run.takes_commands:
            return Refusal(f"the locustfile changes the number of users, but {schedule.FIXED_LOAD}")

        with self.start_lock:
            if self.run.role.is_paused and not self.run.role.is_closing:
                self.run.role.resume()
        return self.run

    def stop(self, **_: object) -> None:
        """As in Locust, the processes stay, and the file can start the test again."""
        run = self.run
        if run is None or run.role.is_stopping or run.role.is_closing:
            return
        if not (self.is_like_locust and run.takes_commands and run.may_restart):
            self.quit()
            return

        self.end_decisions()
        pauser = self.spawn(self.pause, run)
        if self.caller_can_wait():
            pauser.join()
        else:
            run.role.hold_calling_user()

    def pause(self, run: Run) -> None:
        with self.start_lock:
            if not run.role.is_paused:
                run.follows_plan = False
                run.role.abandon_plan()
                run.role.pause(lambda: self.set_users(run, {}))
                self.dispatcher = None

    def quit(self) -> None:
        run = self.run
        if run is None:
            # A listener of `init` has quit, before there is a job to end.
            self.is_loaded.rawlink(lambda _: gevent.spawn(self.quit))
        elif gevent.getcurrent() is self.runner.shape_greenlet:
            self.end_ramp()
            self.finish(run)
        elif not run.role.is_closing:
            self.end_decisions()
            run.role.quit()
        elif not run.role.is_stopping:
            run.role.hold_calling_user()


class WorkerDirector(Director):
    """Directs the jobs of `--worker`, whose master sends each step of a ramp over Locust's own protocol."""

    runner: runners.WorkerRunner

    def replace_methods(self) -> None:
        for name in ("start_worker", "spawn_users", "stop_users", "stop", "quit"):
            setattr(self.runner, name, getattr(self, name))

    def stop(self, **_: object) -> None:
        """Locust exits right after this call if the master quits, so a job that is opening must end first."""
        if self.run is None or self.run.role.is_over.is_set():
            self.end_decisions()
            self.start_lock.wait()
        super().stop()

    def start_worker(self, user_classes_count: dict[str, int], **_: object) -> None:
        runner = self.runner
        runner.target_user_classes_count = user_classes_count
        runner.target_user_count = sum(user_classes_count.values())

        run = self.ready_run()
        run.role.apply_host()
        self.set_users(run, user_classes_count)
        self.await_users(run.role)

        if not run.role.is_closing:
            runner.spawning_complete(sum(runner.user_classes_count.values()))
            runner.state = runners.STATE_RUNNING


def kill_unless_current(greenlet: gevent.Greenlet | None) -> None:
    if greenlet and greenlet is not gevent.getcurrent():
        greenlet.kill(block=False)
