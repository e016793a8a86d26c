"""Carries Locust's messages between workers and their master in letters, instead of over ZeroMQ."""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic
from typing import Any

import gevent
from gevent.event import Event
from gevent.queue import Queue
from locust.rpc import Message

from .stream import RESEND_S, Stream

# Our own messages: a process has loaded the file; it may begin; its progress; it must end.
JOIN, BEGIN, CLOCK, END = (f"hyperscale:{name}" for name in ("join", "begin", "clock", "end"))
# A process has stopped its users; the master has nothing more to say to it.
STOPPED, LEAVE = "hyperscale:stopped", "hyperscale:leave"
EXIT_CODE = "hyperscale:exit_code"
# A process has set an exit code without having all statistics.
DOUBTFUL_EXIT_CODE = "hyperscale:doubtful_exit_code"
# A process has called `runner.quit()`. The master replies in kind if others continue, and otherwise ends the test.
QUIT = "hyperscale:quit"
# A process asks for the statistics of all processes, and the master replies.
STATISTICS = "hyperscale:statistics"
# Before it asks for its index, a process names the core on which its users began.
HOME = "hyperscale:home"
# In a directed job: the state of a process's users; the plan is void; the runner has stopped, but may start again.
USERS, ABANDON_PLAN, PAUSE = "hyperscale:users", "hyperscale:abandon_plan", "hyperscale:pause"
RAMP_COMPLETE = "hyperscale:ramp_complete"
# The other end is lost after this time without a letter.
LOST_S = 30


class Post:
    """Has the methods of both `rpc.Client` and `rpc.Server`. A letter begins with its worker's ID."""

    def __init__(self, write: Callable[[list[tuple[str, bytes]]], None]) -> None:
        self.write = write
        self.streams: dict[str, Stream] = {}
        self.inbox, self.has_news = Queue(), Event()
        gevent.spawn(self.pump)

    def stream(self, worker: str) -> Stream:
        if worker not in self.streams:
            self.streams[worker] = Stream(monotonic())
        return self.streams[worker]

    def send(self, message: Any) -> None:
        self.stream(message.node_id).send(message.serialize())
        self.has_news.set()

    send_to_client = send

    def recv(self) -> Any:
        return Message.unserialize(self.inbox.get())

    def recv_from_client(self) -> tuple[str, Any]:
        message = self.recv()
        return message.node_id, message

    def on_letter(self, letter: bytes) -> str:
        worker, _, content = letter.partition(b"\0")
        for message in self.stream(worker.decode()).receive(monotonic(), content):
            self.inbox.put_nowait(message)
        self.has_news.set()
        return worker.decode()

    def pump(self) -> None:
        while True:
            is_waiting = any(it.unacknowledged for it in self.streams.values())
            self.has_news.wait(RESEND_S / 2 if is_waiting else None)
            self.has_news.clear()
            due = [(worker, stream.next_letter(monotonic())) for worker, stream in self.streams.items()]
            if letters := [(worker, worker.encode() + b"\0" + letter) for worker, letter in due if letter]:
                self.write(letters)
