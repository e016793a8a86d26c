"""Asks Linux which worker owns a connection, so that the log does not depend on what Hyperscale says."""

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from .recording import Request


def sending_worker(request: Request, worker_pids: Mapping[str, int]) -> str | None:
    """Returns the name of the worker that sent `request`, which must still be waiting for its response."""
    return workers_by_port(request.server.port, worker_pids).get(request.client.port)


def workers_by_port(server_port: int, worker_pids: Mapping[str, int]) -> dict[int, str]:
    """Returns the worker of each open connection to `server_port`, by the connection's own port."""
    owners = {file: name for name, pid in worker_pids.items() for file in open_files(pid)}
    return {port: owners[socket] for port, socket in client_sockets(server_port) if socket in owners}


def client_sockets(server_port: int) -> Iterator[tuple[int, str]]:
    suffix = f":{server_port:04X}"
    for line in Path("/proc/net/tcp").read_text().splitlines():
        if suffix not in line:
            continue
        # The local address comes before the remote one, and the tenth column is the inode.
        columns = line.split()
        if columns[2].endswith(suffix):
            yield int(columns[1].partition(":")[2], 16), f"socket:[{columns[9]}]"


def open_files(pid: int) -> Iterator[str]:
    # A worker that has just been killed has no files. Linux then refuses access, or no longer knows the process.
    with contextlib.suppress(FileNotFoundError, PermissionError, ProcessLookupError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # The worker may have just closed it.
                yield os.readlink(descriptor)
