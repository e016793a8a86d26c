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
from time import monotonic, sleep
from typing import TYPE_CHECKING, NoReturn

from .frames import SECONDS

if TYPE_CHECKING:
    from socket import socket as Socket

# The engine ends the process itself, unless it is frozen.
LEASE_MARGIN_S = 0.2
# An extension that holds the interpreter's lock for this long also keeps the guard from working.
LOCKED_MAX_S = 120
# The system closes the sockets of a killed parent one by one, which can take this long on a busy machine.
PARENT_EXIT_MAX_S = 3
# The main thread writes a few reports when its job ends, and each of them can make a removal fail.
REMOVAL_ATTEMPTS = 5

# The thread holds this lock while it acts.
action_lock = allocate_lock()
# The descriptor of the file from which the engine reads the stack.
stack = -1
# If the parent seems to be exiting, this is the time by which it will have closed the guard's socket.
parent_exit_deadline = float("-inf")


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


def expect_parent_exit_if_closed(dialog: Socket) -> None:
    """Checks a socket whose input has ended. After a normal job, the parent still reads from that socket."""
    global parent_exit_deadline
    try:
        dialog.send(b"")
    except OSError:
        parent_exit_deadline = monotonic() + PARENT_EXIT_MAX_S


def remove_directory(directory: str) -> None:
    for _ in range(REMOVAL_ATTEMPTS):
        rmtree(directory, ignore_errors=True)
        if not os.path.exists(directory):
            return


def end_if_orphaned(socket: int, directory: str) -> None:
    """Locust also notices the end of the parent, and its exit would interrupt the guard."""
    # The guard's thread ends this wait as soon as the parent is gone.
    if (remaining := parent_exit_deadline - monotonic()) > 0:
        sleep(remaining)

    poller = poll()
    poller.register(socket, POLLIN)
    if any(events & POLLHUP for _, events in poller.poll(0)):
        remove_directory(directory)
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
                remove_directory(directory)
                break
            lease_ends = monotonic() + SECONDS.unpack(leases[-SECONDS.size :])[0] + LEASE_MARGIN_S
        elif monotonic() >= lease_ends:
            break
    with action_lock:
        killpg(0, signal.SIGKILL)
