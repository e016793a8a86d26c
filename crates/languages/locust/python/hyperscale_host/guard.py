"""Ends the process group with its lease or its parent, whatever the test is doing.

It is imported before gevent patches anything, so its thread is a real one.
"""

from __future__ import annotations

import atexit
import faulthandler
import os
import signal
from _thread import allocate_lock, start_new_thread
from collections.abc import Iterator
from contextlib import contextmanager
from os import _exit, killpg, read
from select import POLLHUP, POLLIN, poll
from shutil import rmtree
from time import monotonic
from typing import NoReturn

from .frames import SECONDS

# The engine ends the process itself, unless it is frozen.
LEASE_MARGIN_S = 0.2
# An extension that holds the interpreter's lock for this long also keeps the guard from working.
LOCKED_MAX_S = 120

# The thread holds this lock while it acts.
action_lock = allocate_lock()
# The descriptor of the file from which the engine reads the stack.
stack = -1


def start(socket: int, directory: str) -> None:
    """A forked worker calls this again, because a fork does not copy the thread."""
    global stack
    stack = os.open(os.path.join(directory, "stack.txt"), os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    faulthandler.enable(stack, all_threads=False)
    faulthandler.register(signal.SIGUSR2, stack, all_threads=False)
    os._exit = exit_with_stack

    start_new_thread(watch, (socket, directory))
    atexit.unregister(end_if_orphaned)
    atexit.register(end_if_orphaned, socket, directory)


@contextmanager
def paused() -> Iterator[None]:
    """Keeps the guard from acting while the process forks, or is in another group."""
    pid = os.getpid()
    with action_lock:
        # A child would wait forever for the thread of its parent's timer.
        faulthandler.cancel_dump_traceback_later()
        try:
            yield
        finally:
            if os.getpid() == pid:
                restart_timer()


def restart_timer() -> None:
    faulthandler.dump_traceback_later(LOCKED_MAX_S, file=stack, exit=True)


def exit_with_stack(status: int) -> NoReturn:
    faulthandler.dump_traceback(stack, all_threads=False)
    _exit(status)


def exit_silently(status: int) -> NoReturn:
    _exit(status)


def end_if_orphaned(socket: int, directory: str) -> None:
    """Locust also notices the end of the parent, and its exit would interrupt the guard."""
    poller = poll()
    poller.register(socket, POLLIN)
    if any(events & POLLHUP for _, events in poller.poll(0)):
        rmtree(directory, ignore_errors=True)
        killpg(0, signal.SIGKILL)


def watch(socket: int, directory: str) -> None:
    poller = poll()
    poller.register(socket, POLLIN)
    lease_ends, rearm_at = float("inf"), 0.0
    while True:
        if monotonic() >= rearm_at:
            with action_lock:
                restart_timer()
            rearm_at = monotonic() + LOCKED_MAX_S / 4
        if poller.poll(max(0.0, min(lease_ends, rearm_at) - monotonic()) * 1000):
            leases = read(socket, 4096 * SECONDS.size)
            if not leases:
                rmtree(directory, ignore_errors=True)
                break
            lease_ends = monotonic() + SECONDS.unpack(leases[-SECONDS.size :])[0] + LEASE_MARGIN_S
        elif monotonic() >= lease_ends:
            break
    with action_lock:
        killpg(0, signal.SIGKILL)
