"""Asks Linux which worker owns a connection, so that the log does not depend on what Hyperscale says."""

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from .recording import Request


def sending_worker(request: Request, worker_pids: Mapping[str, int]) -> str | None:
    """Returns the name of the worker that sent `request`, which must still be waiting for its response."""
    sockets = set(client_sockets(request))
    return next((name for name, pid in worker_pids.items() if not sockets.isdisjoint(open_files(pid))), None)


def client_sockets(request: Request) -> Iterator[str]:
    client_port = f":{request.client.port:04X} "
    server_port = f":{request.server.port:04X} "
    for line in Path("/proc/net/tcp").read_text().splitlines():
        # The local address comes before the remote one, and the tenth column is the inode.
        if server_port in line.partition(client_port)[2]:
            yield f"socket:[{line.split()[9]}]"


def open_files(pid: int) -> Iterator[str]:
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # The worker may have just closed it.
            yield os.readlink(descriptor)
