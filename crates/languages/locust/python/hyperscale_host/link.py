"""The socket to the engine. Frames are read in gevent's hub, and written once per turn of its loop."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from time import perf_counter
from typing import Any

import gevent

from . import frames

READ_BYTES = 1 << 16
# A busy process writes after this many frames or this time, so that the engine works meanwhile.
UNSENT_MAX, UNSENT_MAX_S = 48, 0.002
pack_header, unpack_header, HEADER_BYTES = frames.HEADER.pack, frames.HEADER.unpack_from, frames.HEADER.size


class Link:
    def __init__(self) -> None:
        self.socket = -1
        self.hub = gevent.get_hub()
        self.is_open = self.accepts_requests = False
        # Handlers run in the hub, so they must not wait.
        self.handlers: dict[int, Callable[[int, bytes], object]] = {}
        self.unsent: list[bytes] = []
        self.partial = bytearray()
        self.needed = 0
        self.opened_at = self.asleep_at = perf_counter()
        self.idle = 0.0
        self.watchers: list[tuple[Any, Callable[[], None]]] = []
        # The greenlets that await a response, by the number of their request.
        self.waiters: dict[int, Any] = {}
        # The numbers under which the engine knows the values of `verify`.
        self.trusts: dict[Any, int] = {}
        os.register_at_fork(after_in_child=self.close)

    def open(self, socket: int) -> None:
        """Each job has its own socket."""
        self.socket = socket
        loop = self.hub.loop
        self.watchers = [
            (loop.io(self.socket, 1), self.on_readable),
            (loop.prepare(ref=False, priority=loop.MINPRI), self.before_sleep),
            (loop.check(ref=False, priority=loop.MAXPRI), self.after_sleep),
        ]

        self.partial.clear()
        self.trusts.clear()
        self.idle = 0.0
        self.is_open = self.accepts_requests = True
        self.opened_at = self.asleep_at = perf_counter()
        for watcher, callback in self.watchers:
            watcher.start(callback)

    def close(self) -> None:
        self.is_open = self.accepts_requests = False
        self.unsent.clear()
        for watcher, _ in self.watchers:
            watcher.stop()

    def interrupt_waiters(self) -> None:
        """No response arrives after the load. Python would wait forever for the threads that still expect one."""
        report_exception = threading.excepthook

        def report_unless_interrupted(failure: threading.ExceptHookArgs) -> None:
            if not isinstance(failure.exc_value, gevent.GreenletExit):
                report_exception(failure)

        def interrupt(number: int) -> None:
            if waiter := self.waiters.get(number):
                waiter.throw(gevent.GreenletExit())

        threading.excepthook = report_unless_interrupted
        self.accepts_requests = False
        for number in self.waiters:
            self.hub.loop.run_callback(interrupt, number)

    def send(self, kind: int, number: int = 0, payload: bytes = b"") -> None:
        if self.is_open:
            self.unsent.append(pack_header(len(payload), kind, number) + payload)

    def say(self, kind: int, text: str, number: int = 0) -> None:
        self.send(kind, number, frames.text(text))

    def pong(self) -> None:
        times = perf_counter() - self.opened_at, self.idle
        self.send(frames.PONG, 0, b"".join(map(frames.SECONDS.pack, times)))

    def flush(self) -> None:
        count = len(self.unsent)  # A thread of the file may add more meanwhile.
        data = b"".join(self.unsent[:count])
        del self.unsent[:count]
        try:
            while data:
                data = data[os.write(self.socket, data) :]
        except ConnectionError:  # The load has ended.
            self.close()

    def before_sleep(self) -> None:
        if self.unsent:
            self.flush()
        self.asleep_at = perf_counter()

    def after_sleep(self) -> None:
        self.idle += perf_counter() - self.asleep_at

    def on_readable(self) -> None:
        try:
            data = os.read(self.socket, READ_BYTES)
        except ConnectionError:
            data = b""
        if not data:
            self.close()
            return
        if self.partial:
            self.partial += data
            if len(self.partial) < self.needed:
                return
            data, self.partial = bytes(self.partial), bytearray()
        at, size, handlers, flush_at = 0, len(data), self.handlers, perf_counter() + UNSENT_MAX_S
        while at < size:
            end = start = at + HEADER_BYTES
            if start <= size:
                length, kind, number = unpack_header(data, at)
                end += length
            if end > size:
                self.partial, self.needed = bytearray(data[at:]), end - at
                return
            handlers[kind](number, data[start:end])
            at = end
            # Slow tasks must not hold back the requests of earlier ones.
            if len(self.unsent) >= UNSENT_MAX or perf_counter() > flush_at:
                self.flush()
                flush_at = perf_counter() + UNSENT_MAX_S
