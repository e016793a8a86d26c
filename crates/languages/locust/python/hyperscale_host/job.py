"""The first process's connection to one job. `relay.rs` has the other end."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import suppress
from socket import recv_fds
from typing import Any

from gevent.event import Event
from gevent.lock import Semaphore
from gevent.socket import socket

from . import guard


class Job:
    def __init__(self, source: socket) -> None:
        """Waits for the sockets with which the client responds to the description of a test."""
        _, descriptors, _, _ = recv_fds(source, 1, 2)
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        source.sendall(b"\0")

        self.link_socket, dialog = descriptors
        self.dialog = socket(fileno=dialog)
        self.write_lock = Semaphore()
        self.has_ended = Event()

    def send(self, message: object) -> None:
        # If the client has given up on the job, `messages` ends too.
        with self.write_lock, suppress(OSError):
            self.dialog.sendall(json.dumps(message).encode() + b"\n")

    def messages(self) -> Iterator[dict[str, Any]]:
        """The client stops writing when the job has ended, perhaps within a line."""
        with self.dialog.makefile("rb") as lines, suppress(ConnectionError):
            while (line := lines.readline()).endswith(b"\n"):
                yield json.loads(line)

        guard.expect_parent_exit_if_closed(self.dialog)

    def close(self, exit_code: int) -> None:
        """Concludes a job that this process outlives."""
        self.send({"exit_code": exit_code})
        self.dialog.close()
        os.close(self.link_socket)
