"""Connects forked workers straight to the first process, so that their messages need no detour through the nodes.

The first process and the fork server share a socket pair. Each worker creates a pair of its own, and passes one end
through the shared one.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Callable
from contextlib import suppress

import gevent
from gevent.queue import Queue
from gevent.socket import socket as CooperativeSocket

from .stream import LENGTH

# The sender repeats what is dropped, so a frozen process does not make the queue grow.
QUEUED_MAX = 8


class Connection:
    """One end of the socket between a worker and the first process."""

    def __init__(self, descriptor: int, on_letter: Callable[[Connection, bytes], object]) -> None:
        os.set_inheritable(descriptor, False)
        self.socket = CooperativeSocket(fileno=descriptor)
        self.outbox = Queue()
        self.writer = gevent.spawn(self.write)
        gevent.spawn(self.read, on_letter)

    def send(self, letter: bytes) -> None:
        if self.outbox.qsize() < QUEUED_MAX:
            self.outbox.put_nowait(LENGTH.pack(len(letter)) + letter)

    def write(self) -> None:
        # The silence of the other end is reported by those who wait for it.
        with suppress(OSError):
            while True:
                self.socket.sendall(self.outbox.get())

    def read(self, on_letter: Callable[[Connection, bytes], object]) -> None:
        with self.socket, self.socket.makefile("rb") as incoming, suppress(ConnectionError):
            while len(header := incoming.read(LENGTH.size)) == LENGTH.size:
                (length,) = LENGTH.unpack(header)
                letter = incoming.read(length)
                if len(letter) == length:
                    on_letter(self, letter)
        self.writer.kill(block=False)


class Switchboard:
    """The socket pair through which workers hand over their connections. Create it before the fork."""

    def __init__(self) -> None:
        self.of_first, self.of_workers = (end.detach() for end in socket.socketpair())

    def serve(self, on_letter: Callable[[Connection, bytes], object]) -> None:
        """Accepts connections in the first process, until the fork server and all workers have ended."""
        os.close(self.of_workers)
        gevent.spawn(self.accept, on_letter)

    def accept(self, on_letter: Callable[[Connection, bytes], object]) -> None:
        with CooperativeSocket(fileno=self.of_first) as source:
            while descriptors := socket.recv_fds(source, 1, 1)[1]:
                Connection(descriptors[0], on_letter)

    def connect(self, on_letter: Callable[[Connection, bytes], object]) -> Connection:
        """Connects a worker. If the first process has ended, the worker notices that as silence."""
        own, other = socket.socketpair()
        with CooperativeSocket(fileno=self.of_workers) as sink, other, suppress(ConnectionError):
            socket.send_fds(sink, [b"\0"], [other.fileno()])
        return Connection(own.detach(), on_letter)
