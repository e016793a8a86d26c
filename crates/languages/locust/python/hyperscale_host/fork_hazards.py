"""Finds what an import has left open that forked processes cannot share.

Locust forks only with `--processes`. `hyperscale run` uses several processes without being asked to, so it must not
break a file that was written for one.
"""

from __future__ import annotations

import fcntl
import gc
import os
import stat
import sys
from _socket import SOCK_STREAM, socket

# These libraries do their work in native threads, which a fork does not copy.
THREADED_LIBRARIES = ("grpc", "confluent_kafka", "jpype")


def open_descriptors() -> set[int]:
    # The listing includes its own descriptor, which is closed by now.
    return {int(name) for name in os.listdir("/dev/fd") if os.path.exists(f"/dev/fd/{name}")}


def find_hazard(descriptors_before_import: set[int]) -> str | None:
    """Returns the reason why the process must not fork, if there is one."""
    for library in THREADED_LIBRARIES:
        if library in sys.modules:
            return f"it imports `{library}`, whose threads do not survive a fork"

    gc.collect()
    for descriptor in sorted(open_descriptors() - descriptors_before_import):
        if is_connection(descriptor):
            return "its import leaves a connection open, which processes cannot share"
        if is_partly_read_file(descriptor):
            return "its import leaves a file open for reading, which processes cannot share"
    return None


def is_connection(descriptor: int) -> bool:
    if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
        return False

    was_blocking = os.get_blocking(descriptor)
    probe = socket(fileno=descriptor)
    try:
        return probe.type == SOCK_STREAM and bool(probe.getpeername())
    except OSError:  # A listening socket has no peer.
        return False
    finally:
        probe.detach()
        # With a default timeout, the probe has changed this mode.
        os.set_blocking(descriptor, was_blocking)


def is_partly_read_file(descriptor: int) -> bool:
    """Forked processes share the position in a file, so each would read fragments of its lines."""
    status = os.fstat(descriptor)
    is_readable = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE != os.O_WRONLY
    return stat.S_ISREG(status.st_mode) and is_readable and os.lseek(descriptor, 0, os.SEEK_CUR) < status.st_size
