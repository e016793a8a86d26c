"""Plays Locust's master for the processes on workers: statistics, messages, and listeners."""

from __future__ import annotations

import logging
from base64 import b64decode, b64encode
from collections import Counter
from collections.abc import Callable
from time import monotonic
from typing import Any

import gevent
from locust import runners
from locust.env import Environment

from . import frames, options, post, statistics
from .local_post import Connection
from .runners import Role
from .schedule import Timeline
from .worker_indexes import WorkerIndexes

# If some load has no worker, the others begin this long after the last one has come.
GATHER_S = 60
MISSING_S = 10
DELIVERY_WAIT_S = 1
LOCUST_MESSAGES = ("ack", "heartbeat", "update_user_class")
logger = logging.getLogger("hyperscale")


class Server(post.Post):
    """Exchanges letters with forked workers directly, and with all others through the client and the gate."""

    def __init__(self) -> None:
        super().__init__(self.write_batch)
        self.prepare_job(lambda _: None)

    def prepare_job(self, tell_client: Callable[[Any], None]) -> None:
        self.tell_client = tell_client
        self.streams.clear()
        self.routes: dict[str, dict[str, Any]] = {}
        self.connections: dict[str, Connection] = {}
        self.left: set[str] = set()
        self.homes: dict[str, str] = {}
        # The processes that have dropped reports while the master was away.
        self.with_gaps: set[str] = set()
        self.has_sent_own = False
        self.too_late: set[str] = set()

    def write_batch(self, letters: list[tuple[str, bytes]]) -> None:
        for to, letter in letters:
            if connection := self.connections.get(to):
                connection.send(letter)

        batch = [{**self.routes[to], "data": b64encode(it).decode()} for to, it in letters if to in self.routes]
        for at in range(0, len(batch), 64):
            self.tell_client({"letters": batch[at : at + 64]})

    def on_batch(self, batch: dict[str, Any]) -> None:
        for letter in batch["letters"]:
            self.routes[self.on_letter(b64decode(letter.pop("data")))] = letter

    def on_local_letter(self, connection: Connection, letter: bytes) -> None:
        self.connections[self.on_letter(letter)] = connection

    def send_to_client(self, message: Any) -> None:
        is_own = message.type not in LOCUST_MESSAGES and not str(message.type).startswith("hyperscale:")
        self.has_sent_own |= is_own
        if message.node_id not in self.left:
            self.send(message)
        elif is_own and message.type not in self.too_late:
            self.too_late.add(message.type)
            logger.warning("the message %r was not delivered, because its worker has ended", message.type)

    def recv_from_client(self) -> tuple[str, Any]:
        while True:
            message = self.recv()
            if message.type == "quit":
                # Locust would end the test with its last worker, but another one may continue the load.
                self.left.add(message.node_id)
                if message.data:
                    self.with_gaps.add(message.node_id)
            elif message.type == post.HOME:
                # Locust would assign an index before it calls a handler.
                self.homes[message.node_id] = message.data
            else:
                return message.node_id, message


class Coordinator(Role):
    runner: runners.MasterRunner

    def __init__(
        self,
        environment: Environment,
        timeline: Timeline,
        server: Server,
        last_stop_from: float,
        initial_options: dict[str, Any],
    ) -> None:
        super().__init__(environment, timeline)
        self.server = server
        self.initial_options = initial_options
        # Set by the director if the users of a worker that has quit can move to the others.
        self.move_users: Callable[[], None] | None = None
        # The changes to user classes in the web UI, which the processes of a new job lack.
        self.class_updates: list[dict[str, Any]] = []
        self.follows_plan = timeline.has_plan
        # What each process of a directed job has last reported in `Worker.report_users`.
        self.states: dict[str, dict[str, Any]] = {}
        self.have_quit: set[str] = set()
        # The reason why the listeners have not seen the whole test.
        self.statistics_gap: str | None = None
        # Before this time of the load, another process may continue for one that stops.
        self.last_stop_from = last_stop_from
        self.stopped: set[str] = set()
        self.awaiting_statistics: set[str] = set()
        self.dismissal = gevent.Greenlet(self.dismiss_workers)
        # For each process: the name of each class, its slots there, and its slots in all.
        self.shares: dict[str, list[tuple[str, int, int]]] = {}
        self.ramps_left: dict[str, int] = {}
        self.joined_at = float("inf")
        self.is_running = False
        # One other than 0 that the file has set on a worker.
        self.exit_code = 0
        self.ending: tuple[int, str] | None = None
        self.counts: dict[str, int] = {}
        self.indexes = WorkerIndexes(server.homes, self.has_vacated_index)
        self.runner.worker_indexes = self.indexes.by_process
        vars(self.runner).update(get_worker_index=lambda client_id: self.indexes.index_of(client_id))
        vars(self.runner).update(check_stopped=lambda: None)

        handlers = {
            post.JOIN: self.on_join,
            post.CLOCK: self.on_clock,
            post.USERS: self.on_users,
            post.STOPPED: self.on_stopped,
            post.EXIT_CODE: self.on_exit_code,
            post.STATISTICS: self.on_statistics_request,
            post.DOUBTFUL_EXIT_CODE: self.on_doubtful_exit_code,
            post.QUIT: self.on_quit,
        }
        for kind, handler in handlers.items():
            # This replaces the handler of an earlier job.
            self.runner.custom_messages.pop(kind, None)
            self.runner.register_message(kind, handler)
        self.runner.greenlet.spawn(self.watch)

    def tell(self, kind: str, data: Any, worker: str) -> None:
        self.runner.send_message(kind, data, worker)

    def active_workers(self) -> list[str]:
        present = self.shares.keys() - self.have_quit - self.server.left
        return [worker for worker in present if not self.is_missing(worker)]

    def active_states(self, key: str) -> list[int]:
        return [self.states.get(worker, {}).get(key, 0) for worker in self.active_workers()]

    def broadcast(self, kind: str, data: object = None) -> None:
        for worker in self.shares.keys() - self.have_quit:
            self.tell(kind, data, worker)

    def complete_ramp_on_workers(self, users: int) -> None:
        self.broadcast(post.RAMP_COMPLETE, users)

        # The master's listeners may stop the test, and that command could overtake this message.
        streams = map(self.server.stream, self.active_workers())
        ends = {stream: stream.acknowledged + len(stream.unacknowledged) for stream in streams}

        deadline = monotonic() + DELIVERY_WAIT_S
        while monotonic() < deadline and any(stream.acknowledged < end for stream, end in ends.items()):
            gevent.sleep(self.POLL_S)

    def on_users(self, msg: Any, **_: Any) -> None:
        self.states[msg.node_id] = msg.data

    def user_counts(self) -> dict[str, int]:
        return dict(self.runner.reported_user_classes_count)

    def has_users(self, count: int) -> bool:
        running = sum(self.active_states("users"))
        return running <= count <= running + sum(self.active_states("dropouts"))

    def prepare_step(self, before: dict[str, int], users: dict[str, int]) -> dict[str, int]:
        """The engine deals VUs to the local processes in turn, also to those that have quit and run no users."""
        if not (self.have_quit and self.move_users):
            return users

        vus = dict(users)
        for name, count in users.items():
            first_vus = [self.states[worker]["first_vus"] for worker in self.active_workers() if worker in self.states]
            turns = sorted({first[name] for first in first_vus if name in first})
            if count and turns:
                rounds, turn = divmod(count - 1, len(turns))
                vus[name] = rounds * (len(turns) + len(self.have_quit)) + turns[turn] + 1
        return vus

    def begin_ramp(self, users: int, spawn_rate: float) -> None:
        self.runner.state = runners.STATE_SPAWNING
        self.runner.spawn_rate = spawn_rate
        self.runner.spawning_completed = False
        line = "Sending spawn jobs of %d users at %.2f spawn rate to %d ready workers"
        runners.logger.info(line, users, spawn_rate, len(self.active_workers()))

    def complete_ramp(self, users: int) -> None:
        self.runner.spawning_completed = True
        super().complete_ramp(users)

    def abandon_plan(self) -> None:
        super().abandon_plan()
        self.follows_plan = False
        self.broadcast(post.ABANDON_PLAN)

    def pause(self, remove_users: Callable[[], None]) -> None:
        def pause_workers() -> None:
            self.broadcast(post.PAUSE)
            self.wait_until(lambda: not any(self.active_states("is_active")))
            remove_users()

        super().pause(pause_workers)

    def is_idle(self) -> bool:
        return all(self.active_states("is_paused"))

    def resume(self) -> None:
        super().resume()
        self.wait_until(lambda: all(self.active_states("is_active")))

    def expect_end(self) -> None:
        super().expect_end()
        self.last_stop_from = 0

    def on_join(self, msg: Any, **_: Any) -> None:
        is_new, self.joined_at = msg.node_id not in self.shares, monotonic()
        self.shares[msg.node_id] = msg.data
        # A process that was replaced before the start must not count beside its replacement.
        latest = {self.indexes.index_of(worker): shares for worker, shares in self.shares.items()}
        placed: Counter[str] = Counter()
        for name, here, _all in (share for shares in latest.values() for share in shares):
            placed[name] += here
        if self.is_running and is_new:
            if self.server.has_sent_own:
                logger.warning("a process has joined the running test, and has missed the master's earlier messages")
            self.admit(msg.node_id, self.server.has_sent_own)
        elif msg.data and all(placed[name] >= vus for name, _here, vus in msg.data):
            gevent.spawn(self.begin)

    def begin(self) -> None:
        if not self.has_begun:
            options.of_environment(self.environment).expect_workers = self.indexes.count
            super().begin()
            self.is_running = True
            for worker in self.shares:
                self.admit(worker, False)

    def admit(self, worker: str, lacks_messages: bool) -> None:
        if self.ending:
            self.tell(post.END, self.ending, worker)
        if self.timeline.has_plan and not self.follows_plan:
            self.tell(post.ABANDON_PLAN, None, worker)
        for update in self.class_updates:
            self.tell("update_user_class", update, worker)
        passed = options.at_start(self.environment, self.initial_options)
        self.tell(post.BEGIN, (passed, lacks_messages), worker)

    def end_test(self, kind: int, why: str) -> None:
        self.expect_end()
        self.ending = kind, why
        for worker in self.shares:
            self.tell(post.END, self.ending, worker)

    def on_quit(self, msg: Any, **_: Any) -> None:
        """As in Locust, the test ends when its last worker quits."""
        self.have_quit.add(msg.node_id)
        if all(map(self.is_missing, self.shares.keys() - self.have_quit - self.server.left)):
            self.end_test(frames.QUIT, msg.data)
        else:
            self.tell(post.QUIT, None, msg.node_id)
            runners.logger.info("Worker %r (index %d) quit.", msg.node_id, self.indexes.index_of(msg.node_id))
            if self.move_users:
                self.move_users()

    def on_clock(self, msg: Any, **_: Any) -> None:
        now, self.ramps_left[msg.node_id], counts = msg.data
        if msg.node_id in self.runner.clients:
            self.runner.clients[msg.node_id].user_classes_count = counts
        self.timeline.advance_to(now)
        gevent.spawn(self.follow)

    def is_reached(self, created: int, users: int) -> bool:
        own = len(self.timeline.marks)
        return all(self.ramps_left.get(worker, own) < own for worker in self.shares)

    def is_missing(self, worker: str) -> bool:
        return monotonic() - self.server.stream(worker).heard_at > MISSING_S

    def has_vacated_index(self, worker: str) -> bool:
        """Before the start, a silent process may only be busy with the listeners of `init`."""
        return self.is_running and (worker in self.server.left or self.is_missing(worker))

    def watch(self) -> None:
        while not self.is_over.wait(1):
            if monotonic() - self.joined_at > GATHER_S:
                gevent.spawn(self.begin)
            if self.runner.user_count:
                self.counts = self.runner.reported_user_classes_count
            for worker in list(self.runner.clients.all):
                if self.is_missing(worker.id):
                    worker.state, worker.user_classes_count = runners.STATE_MISSING, {}

    def on_stopped(self, msg: Any, **_: Any) -> None:
        """The listeners of the stop run after the last user, while their messages still reach the processes."""
        self.stopped.add(msg.node_id)
        others = self.shares.keys() - self.stopped - self.server.left
        if self.dismissal.dead or not (self.ending or msg.data >= self.last_stop_from):
            self.tell(post.LEAVE, None, msg.node_id)
        elif all(map(self.is_missing, others)):
            self.dismissal.start()

    def on_statistics_request(self, msg: Any, **_: Any) -> None:
        """Each process asks after its last report, so the statistics are complete when all have asked."""
        if not (self.ending or msg.data >= self.last_stop_from):
            self.tell(post.STATISTICS, None, msg.node_id)
            return

        self.awaiting_statistics.add(msg.node_id)
        if all(map(self.is_missing, self.shares.keys() - self.awaiting_statistics - self.server.left)):
            serialized = statistics.serialize(self.environment.stats)
            for worker in self.awaiting_statistics:
                self.tell(post.STATISTICS, serialized, worker)

    def on_exit_code(self, msg: Any, **_: Any) -> None:
        self.exit_code = msg.data

    def on_doubtful_exit_code(self, msg: Any, **_: Any) -> None:
        self.statistics_gap = f"a process that lacked the statistics of the others set the exit code {msg.data}"

    def dismiss_workers(self) -> None:
        self.is_closing = True
        try:
            self.fire_stop()
        finally:
            self.runner.final_user_classes_count = self.counts
            for worker in self.stopped:
                self.tell(post.LEAVE, None, worker)

    def stop(self) -> None:
        self.is_closing = True
        # The last reports have arrived, but a slow listener may not have seen them yet.
        until = monotonic() + MISSING_S
        while not self.server.inbox.empty() and monotonic() < until:
            gevent.sleep(0.01)

        lost = (self.shares.keys() - self.server.left) | self.server.with_gaps
        if not self.has_begun:
            self.statistics_gap = "the master did not see the start of the test"
        elif self.is_running and lost:
            self.statistics_gap = f"Locust's statistics lack requests of {len(lost)} of {len(self.shares)} processes"
            logger.warning(self.statistics_gap)
        else:
            runners.logger.info("The last worker quit, stopping test.")

        self.is_running = False
        self.dismissal.start()
        self.dismissal.join()
        self.is_over.set()
