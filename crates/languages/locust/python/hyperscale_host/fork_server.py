"""Keeps a copy of the first process from just after the import, and forks the local workers from that copy.

The server never runs gevent's loop, so a replacement starts in the same state as the process that it replaces.
`fork_server.rs` describes the protocol.
"""

from __future__ import annotations

import gc
import json
import os
import socket
import sys
import traceback
from contextlib import suppress
from struct import Struct

import gevent
from gevent.monkey import get_original
from gevent.os import fork_gevent

from . import guard, system_proxies
from .worker_settings import WorkerSettings

# A process ID, or a status as `waitpid` returns it.
REPLY = Struct("<i")
DESCRIPTORS_MAX = 4
REAP_INTERVAL_S = 0.02

# gevent's versions of these would run the greenlets that the file has spawned.
BlockingSocket = get_original("socket", "socket")
select = get_original("select", "select")
waitpid, close = get_original("os", ["waitpid", "close"])


def start(requests: int, sockets_of_first: list[int]) -> WorkerSettings | None:
    """Returns `None` in the first process. Returns again in each worker, with the settings of that worker."""
    system_proxies.read_in_advance()

    # Each worker would otherwise repeat the buffered output, and copy every page that the collector visits.
    sys.stdout.flush()
    sys.stderr.flush()
    gc.collect()
    gc.freeze()

    with guard.paused():
        is_first = fork_gevent() != 0
    if is_first:
        close(requests)
        return None

    try:
        # The client notices the end of the first process only when all copies of its sockets are closed.
        for descriptor in sockets_of_first:
            close(descriptor)
        if settings := ForkServer(requests).serve():
            return settings
    except BaseException:
        traceback.print_exc()
    # The server must not run the file's `atexit` handlers.
    guard.exit_silently(1)


class ForkServer:
    def __init__(self, requests: int) -> None:
        self.requests = BlockingSocket(fileno=requests)
        # The socket on which the engine awaits the status of each worker, by process ID.
        self.status_sockets: dict[int, int] = {}

    def serve(self) -> WorkerSettings | None:
        """Returns the settings in a new worker, or `None` in the server once the client has gone."""
        while True:
            timeout = REAP_INTERVAL_S if self.status_sockets else None
            has_request, _, _ = select([self.requests], [], [], timeout)
            self.report_exits()
            if not has_request:
                continue

            _, descriptors, _, _ = socket.recv_fds(self.requests, 1, DESCRIPTORS_MAX)
            if not descriptors:
                return None
            if settings := self.fork_worker(descriptors[0], descriptors[1:]):
                return settings

    def fork_worker(self, status_socket: int, descriptors: list[int]) -> WorkerSettings | None:
        with open(status_socket, "rb", closefd=False) as request:
            settings: WorkerSettings = json.loads(request.readline())

        pid = fork_gevent()
        self.status_sockets[pid] = status_socket
        if pid == 0:
            self.become_worker(settings, *descriptors)
            return settings

        # Both processes create the group, so that it exists before the engine or the guard can kill it.
        with suppress(ProcessLookupError, PermissionError):
            os.setpgid(pid, pid)
        reply(status_socket, pid)
        for descriptor in descriptors:
            close(descriptor)
        return None

    def become_worker(self, settings: WorkerSettings, guard_socket: int, link: int, output: int | None = None) -> None:
        os.setpgid(0, 0)
        self.requests.close()
        for descriptor in self.status_sockets.values():
            close(descriptor)

        if output is not None:
            os.dup2(output, 1)
            os.dup2(output, 2)
            close(output)
        settings["sockets"] = [guard_socket, link]
        for descriptor in settings["sockets"]:
            os.set_inheritable(descriptor, False)

        guard.start(guard_socket, settings["directory"])
        # Timers count from the loop's clock, which has stood still since the import.
        gevent.get_hub().loop.update_now()

    def report_exits(self) -> None:
        for pid in list(self.status_sockets):
            has_ended, status = waitpid(pid, os.WNOHANG)
            if has_ended:
                status_socket = self.status_sockets.pop(pid)
                reply(status_socket, status)
                close(status_socket)


def reply(status_socket: int, number: int) -> None:
    # If the engine has given up on the worker, the worker's guard ends it.
    with suppress(ConnectionError):
        os.write(status_socket, REPLY.pack(number))
