"""A process on a core of a worker. To the locustfile, it is a worker of Locust."""

from __future__ import annotations

import json
import os
import random
import sys
import zipfile
from base64 import b64decode
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any, NamedTuple

import gevent
import locust.main
from gevent.event import AsyncResult, Event
from locust import events, runners
from locust.rpc import Message, rpc

from . import client, frames, options, post, statistics
from .description import take_turns
from .errors import Refusal, caller, describe, is_own_exit, raised_at
from .link import Link
from .local_post import Switchboard
from .runners import UserHost, quieten, wait_despite_exits
from .schedule import Timeline
from .users import Users
from .worker_settings import WorkerSettings

# Time for the coordinator to acknowledge the last statistics.
DRAIN_S = 10
# Time for the other processes to stop, and for the master's listeners of the stop.
LINGER_S = 5
# Time for the coordinator to respond to a process whose load is already missing.
REPLACEMENT_WAIT_S = 3
# Reports beyond this size are dropped while the coordinator is away.
BACKLOG_BYTES_MAX = 32 << 20
USERS_POLL_S = 0.05
# Reports are frequent, because a lost worker takes its unreported statistics with it.
INTERVALS = {"WORKER_REPORT_INTERVAL": 1.0, "MASTER_HEARTBEAT_TIMEOUT": float("inf"), "WORKER_LOG_REPORT_INTERVAL": -1}
DEFAULT_INTERVALS = {name: getattr(runners, name) for name in INTERVALS}


class Share(NamedTuple):
    """The part of a class that has joined this process. `host.rs` explains the fields."""

    name: str
    users: int
    all_users: int
    slots: int
    all_slots: int
    first_vu: int | None


class Worker:
    """Also the `rpc.Client` of its runner."""

    runner: runners.WorkerRunner

    def __init__(self, settings: WorkerSettings, link: Link) -> None:
        self.settings, self.link = settings, link
        if "seed" in settings:
            random.seed(settings["seed"])
        self.post = post.Post(lambda letters: link.send(frames.LETTER_OUT, 0, letters[0][1]))
        self.recv = self.post.recv
        self.id = ""
        self.host: UserHost | None = None
        self.shares: list[Share] = []
        # `process_exit_code` before the listeners of the stop.
        self.early_code: Any = None
        self.has_partial_statistics = settings["reads_statistics"]
        self.has_dropped_reports = self.has_said_goodbye = False
        self.may_quit_alone = Event()
        self.quitter: Any = None
        link.handlers.update({frames.JOIN: self.on_join, frames.LETTER_IN: self.on_letter, frames.END: self.on_end})

    def use_switchboard(self, switchboard: Switchboard) -> None:
        """Sends all messages straight to the process from which this one was forked."""
        connection = switchboard.connect(lambda _, letter: self.on_letter(0, letter))
        self.post.write = lambda letters: connection.send(letters[0][1])

    def connect(self, _host: str, _port: int, own_id: str) -> Worker:
        self.id = own_id
        if home := self.settings["home"]:
            self.send(Message(post.HOME, home, own_id))
        if self.settings["has_coordinator"]:
            gevent.spawn(self.watch_coordinator)
        else:
            self.post.inbox.put(Message("ack", {"index": 0}, own_id).serialize())
        return self

    def send(self, message: Any) -> None:
        if not self.settings["has_coordinator"]:
            return

        if message.type == "quit":
            # Locust sends this before the file's listeners of `quitting` run, but `run` needs their exit code.
            if self.settings["is_like_locust"]:
                self.say_goodbye()
        elif len(self.post.stream(self.id).unacknowledged) > BACKLOG_BYTES_MAX and self.is_alone():
            self.has_dropped_reports = True
        else:
            self.post.send(message)

    def say_goodbye(self) -> None:
        """Without this message, the coordinator considers its statistics incomplete."""
        if self.settings["has_coordinator"] and not self.has_said_goodbye:
            self.has_said_goodbye = True
            self.post.send(Message("quit", self.has_dropped_reports, self.id))

    def is_alone(self) -> bool:
        return monotonic() - self.post.stream(self.id).heard_at > post.LOST_S

    def on_letter(self, _: int, letter: bytes) -> None:
        if letter.startswith(self.id.encode() + b"\0"):  # Else it is for an earlier process of this core.
            self.post.on_letter(letter)

    def on_join(self, _: int, shares: bytes) -> None:
        self.shares += [Share(**share) for share in json.loads(shares)]
        if self.host:
            self.send_shares()

    def send_shares(self) -> None:
        self.send(Message(post.JOIN, [(share.name, share.slots, share.all_slots) for share in self.shares], self.id))

    def on_loaded(self, environment: Any) -> None:
        timeline = Timeline(self.settings)
        if self.settings["pace"] == "once":
            take_turns(environment)
        users = Users(self.link, environment)
        host = self.host = UserHost(users, timeline, follows_plan=self.settings["pace"] == "users")
        self.runner = environment.runner
        vars(self.runner).update(quit=host.quit, stop=host.quit)
        for name in ("start", "spawn_users", "stop_users"):
            setattr(self.runner, name, partial(refuse_control, host))

        self.runner.register_message(post.BEGIN, lambda msg, **_: gevent.spawn(self.begin, host, *msg.data))
        self.runner.register_message(post.END, lambda msg, **_: host.end_test(*msg.data))
        if self.settings["workers_quit_alone"]:
            self.runner.register_message(post.QUIT, lambda **_: self.may_quit_alone.set())
            for name in ("quit", "stop"):
                setattr(self.runner, name, lambda **_: self.quit(host, caller()))
        events.spawning_complete.add_listener(lambda **_: self.send_clock())
        if self.settings["is_directed"]:
            self.follow_director(host)
        self.send_shares()
        if not self.settings["has_coordinator"]:
            gevent.spawn(self.begin, host, {})

    def follow_director(self, host: UserHost) -> None:
        self.runner.register_message(post.ABANDON_PLAN, lambda **_: host.abandon_plan())
        self.runner.register_message(post.PAUSE, lambda **_: gevent.spawn(self.pause, host))
        self.runner.register_message(post.RAMP_COMPLETE, lambda msg, **_: self.complete_ramp(host, msg.data))
        gevent.spawn(self.report_users, host)

    def complete_ramp(self, host: UserHost, users: int) -> None:
        if not host.is_stopping:
            self.runner.target_user_count = self.runner.user_count
            gevent.spawn(host.complete_ramp, users)

    def pause(self, host: UserHost) -> None:
        host.pause(lambda: None)
        self.runner.worker_state = runners.STATE_INIT
        self.runner._send_stats()

    def report_users(self, host: UserHost) -> None:
        """The director waits for each of its commands to take effect, so changes are reported at once."""
        reported = None
        while not host.is_closing:
            state = {
                "is_sending": host.is_sending(),
                "is_active": self.runner.state in (runners.STATE_SPAWNING, runners.STATE_RUNNING),
                "is_paused": host.is_paused,
                "users": self.runner.user_count,
                "dropouts": host.users.dropouts,
                "first_vus": {share.name: share.first_vu for share in self.shares if share.first_vu is not None},
            }
            if state != reported:
                reported = state
                self.send_clock()
                self.send(Message(post.USERS, state, self.id))
            gevent.sleep(USERS_POLL_S)

    def begin(self, host: UserHost, changed: dict[str, Any], lacks_messages: bool = False) -> None:
        if host.is_paused or not host.has_begun:
            host.users.lacks_messages = lacks_messages
            vars(host.environment.parsed_options).update(changed)
            host.environment.host = changed.get("host", host.environment.host)
            host.environment.stop_timeout = changed.get("stop_timeout", host.environment.stop_timeout)
            planned = sum({share.name: share.all_users for share in self.shares}.values())
            host.timeline.share = sum(share.users for share in self.shares) / max(1, planned)
            self.runner.worker_state = runners.STATE_RUNNING
            self.check_index(self.runner.worker_index, changed.get("expect_workers"))
            if host.is_paused:
                host.resume()
            else:
                host.begin()

    def check_index(self, index: int, expected: int | None) -> None:
        if self.settings["reads_worker_index"] and expected and index >= expected:
            what = f"a process joined with a `worker_index` beyond the {expected} that the test began with"
            self.link.say(frames.WARNING, f"{what}, so it may have used the data of others")

    def send_clock(self) -> None:
        if (host := self.host) and host.has_begun:
            state = host.timeline.now, len(host.timeline.marks), self.runner.user_classes_count
            self.send(Message(post.CLOCK, state, self.id))

    def watch_coordinator(self) -> None:
        if self.settings["is_replacement"] and not self.settings["needs_coordinator"]:
            gevent.spawn_later(REPLACEMENT_WAIT_S, self.begin_unless_answered)

        while not self.is_alone():
            self.send_clock()
            gevent.sleep(1)
        lost = f"the coordinator of the locustfile, which runs in its client, was silent for {post.LOST_S} s"
        if self.settings["needs_coordinator"]:
            self.link.say(frames.FAILED, lost)
            return

        if self.settings["is_directed"]:
            # Only the gate knows whether the job survives this silence.
            self.link.say(frames.WARNING, f"{lost}, so it could not change the number of users")
        else:
            self.link.say(frames.WARNING, f"{lost}, so the test went on without it")
        self.begin_alone()

    def begin_unless_answered(self) -> None:
        """The other processes keep running without the coordinator too. If it returns, it gets all statistics."""
        if not self.post.stream(self.id).acknowledged:
            self.begin_alone()

    def begin_alone(self) -> None:
        self.post.inbox.put(Message("ack", {}, self.id).serialize())
        while not self.host:
            gevent.sleep(0.1)
        if not self.host.has_begun:
            what = "a process began without the master, which did not respond in time"
            self.link.say(frames.WARNING, f"{what}, so it lacks any options or host that the master's listeners set")
            self.begin(self.host, {})

    def quit(self, host: UserHost, place: str) -> None:
        """Ends only the users of this process, as on a worker of Locust."""
        if host.is_stopping:
            return

        host.users.is_halted = True
        if self.quitter is None:
            self.quitter = gevent.spawn(self.leave_test, host, place)
        host.hold_calling_user()

    def leave_test(self, host: UserHost, place: str) -> None:
        # For the last process, the coordinator ends the job instead, and the engine then stops the users.
        self.send(Message(post.QUIT, f"the locustfile ended the test{place}", self.id))
        gevent.wait([self.may_quit_alone, host.is_announced], LINGER_S, count=1)
        if host.is_stopping:
            return

        self.link.say(frames.WARNING, f"a worker process quit{place}, and the test continued without it")
        host.announce_stop()
        host.users.stop_all()
        host.stop()
        self.send_clock()

    def on_end(self, *_: Any) -> None:
        if self.host:
            gevent.spawn(self.shut_down, self.host)
        else:
            self.link.send(frames.ENDED)

    def shut_down(self, host: UserHost) -> None:
        self.early_code = host.environment.process_exit_code
        try:
            if self.quitter is not None and host.has_stopped:
                self.quitter.join()  # The listeners of `test_stop` may still be running.
            if self.settings["needs_all_statistics"] and not self.is_alone():
                self.fetch_statistics(host)
            try:
                host.stop()
            finally:  # A listener may call `sys.exit()`.
                self.runner._send_stats()
            if self.settings["needs_coordinator"] and not self.is_alone():
                may_leave = Event()
                self.runner.register_message(post.LEAVE, lambda **_: may_leave.set())
                self.send(Message(post.STOPPED, host.timeline.now, self.id))
                may_leave.wait(LINGER_S)
        finally:
            host.shut_down()

    def fetch_statistics(self, host: UserHost) -> None:
        """Lets the listeners of the stop decide on the exit code with the statistics of the whole test."""
        reply = AsyncResult()
        self.runner.register_message(post.STATISTICS, lambda msg, **_: reply.set(msg.data))
        self.runner._send_stats()
        self.send(Message(post.STATISTICS, host.timeline.now, self.id))

        if serialized := reply.wait(LINGER_S):
            statistics.show_to_listeners(host.environment, serialized)
            self.has_partial_statistics = False

    def pass_exit_code(self, code: Any) -> None:
        """Locust ignores that of a worker, but `run` starts workers without being asked to."""
        if not code or self.settings["is_like_locust"]:
            return
        # A listener that has seen only a part of the statistics may have misjudged them.
        if self.settings["has_coordinator"] and (self.early_code or not self.has_partial_statistics):
            self.send(Message(post.EXIT_CODE, code if isinstance(code, int) else 1, self.id))
        elif self.settings["has_coordinator"] and self.settings["has_own_verdict"]:
            self.send(Message(post.DOUBTFUL_EXIT_CODE, str(code), self.id))
        else:
            what = f"a worker process set `process_exit_code` to {code}, but only that of the master counts"
            self.link.say(frames.WARNING, f"{what}; with `run --cores 1`, one process is both")

    def on_exit(self, error: BaseException) -> None:
        """Runs when Locust's main function has ended, which it always does with an exception."""
        host = self.host
        if host and is_own_exit(error) and self.settings["workers_quit_alone"]:
            self.quit(host, raised_at(error))
            wait_despite_exits(self.runner.greenlet)

        if host and host.has_stopped:
            own_code = error.code if isinstance(error, SystemExit) and is_own_exit(error) else None
            self.pass_exit_code(own_code or host.environment.process_exit_code)
            self.say_goodbye()
            self.drain()
        else:
            self.link.say(frames.FAILED, f"the locustfile failed on a worker: {describe(error)}")
        self.link.flush()
        self.link.interrupt_waiters()
        self.link.close()

    def drain(self) -> None:
        until = monotonic() + DRAIN_S
        while self.post.stream(self.id).unacknowledged and monotonic() < until and not self.is_alone():
            gevent.sleep(0.005)


def refuse_control(host: UserHost, *_: object, **__: object) -> None:
    what = f"the locustfile changes the number of users{caller()}, in a worker process"
    host.end_test(frames.FAILED, f"{what}; do that on the master, or use a single process")


def enter_files(settings: WorkerSettings) -> None:
    archive = os.path.join(settings["directory"], "files.zip")
    root = os.path.join(settings["directory"], "files")
    # On the client's machine, the paths are absolute.
    start = os.path.join(root, settings["start_in"])
    if os.path.exists(archive):
        with zipfile.ZipFile(archive) as files:
            files.extractall(root)
        for name, content in settings["secret_files"].items():
            path = Path(root, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(b64decode(content))
        os.makedirs(start, exist_ok=True)
        sys.path += [os.path.join(root, it) for it in settings["import_from"]]
    os.chdir(start)


def restore_command_line(settings: WorkerSettings) -> None:
    """A file may read `sys.argv` itself, for example to choose its target, so it must see the user's arguments."""
    as_worker = ["--worker", "--locustfile", ",".join(settings["locustfiles"])]
    locust.main.parse_locustfile_option = partial(locust.main.parse_locustfile_option, as_worker)
    sys.argv = ["locust", *settings["command_line"]]


def set_report_intervals() -> None:
    """Keeps the intervals that the file has chosen."""
    for name, seconds in INTERVALS.items():
        if getattr(runners, name) == DEFAULT_INTERVALS[name]:
            setattr(runners, name, seconds)


def start(settings: WorkerSettings, link: Link) -> Worker:
    """Makes this process a worker. Call this before Locust creates its runner."""
    worker = Worker(settings, link)
    rpc.Client = worker.connect  # type: ignore[assignment, misc]
    quieten(settings["is_like_locust"], is_first=False)
    link.open(settings["sockets"][1])
    return worker


def main(settings: WorkerSettings) -> None:
    """Runs a worker that imports the file itself."""
    link = Link()
    client.install(link, settings["header_words"])
    worker = start(settings, link)
    fire_init = events.init.fire

    def init(**event: Any) -> None:
        fire_init(**event)  # type: ignore[no-untyped-call]
        worker.on_loaded(event["environment"])

    events.init.fire = init
    set_report_intervals()
    options.replace_parser(lambda parser, _: options.of_worker(parser, settings["options"]))
    restore_command_line(settings)
    try:
        enter_files(settings)
        locust.main.main()
    except (Refusal, Exception, SystemExit) as error:
        worker.on_exit(error)
