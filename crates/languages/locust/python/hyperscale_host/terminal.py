"""Lets the first process and its forks use the terminal, although the client is the foreground job.

The kernel suspends a background group that reads from its controlling terminal. The process therefore starts a
session of its own, to which that rule does not apply. Ctrl-C still reaches only the client.
"""

from __future__ import annotations

import atexit
import builtins
import getpass
import os
import subprocess
import sys
import termios
from contextlib import suppress
from pathlib import Path
from typing import TextIO

import gevent
from gevent.lock import Semaphore
from gevent.socket import wait_read

from . import guard
from .recording import current_seat

FOREGROUND_POLL_S = 0.2
LINE_BYTES_MAX = 4096
# The index of the flags for echo and line editing in the result of `tcgetattr`.
LOCAL_MODES = 3


class Terminal:
    def __init__(self, descriptor: int, client: int) -> None:
        self.descriptor = descriptor
        self.client = client
        self.prompt_lock = Semaphore()

    def is_in_foreground(self) -> bool:
        """Check this before reading keys or changing modes. In the background, the keys are meant for the shell."""
        if sys.platform == "linux":
            after_name = Path(f"/proc/{self.client}/stat").read_bytes().rpartition(b")")[2]
            _state, _parent, group, _session, _terminal, foreground, *_ = after_name.split()
        else:
            command = ["ps", "-o", "pgid=", "-o", "tpgid=", "-p", str(self.client)]
            group, foreground = subprocess.check_output(command).split()
        return group == foreground

    def ask(self, prompt: str, has_echo: bool) -> str:
        with self.prompt_lock:
            while not self.is_in_foreground():
                gevent.sleep(FOREGROUND_POLL_S)
            sys.stdout.flush()
            line = self.read_line(prompt, has_echo)

        if not line:
            raise EOFError("EOF when reading a line")
        return os.fsdecode(line).removesuffix("\n")

    def read_line(self, prompt: str, has_echo: bool) -> bytes:
        before = termios.tcgetattr(self.descriptor)
        modes = list(before)
        modes[LOCAL_MODES] &= ~termios.ECHO
        modes[LOCAL_MODES] |= termios.ICANON | (termios.ECHO if has_echo else termios.ECHONL)

        def restore_modes() -> None:
            with suppress(termios.error):  # The terminal may have been closed.
                termios.tcsetattr(self.descriptor, termios.TCSANOW, before)

        # After Ctrl-C, the process exits while this greenlet is still waiting.
        atexit.register(restore_modes)
        try:
            termios.tcsetattr(self.descriptor, termios.TCSANOW, modes)
            os.write(self.descriptor, os.fsencode(prompt))
            # A master must keep responding, or its workers would begin without it. A user's prompt holds up the
            # other users, as in Locust, because they may be about to ask for the same password.
            if not current_seat():
                wait_read(self.descriptor)
            return os.read(self.descriptor, LINE_BYTES_MAX)
        finally:
            atexit.unregister(restore_modes)
            restore_modes()

    def replace_prompts(self) -> None:
        """Python's own prompts would go to the test's log, which shows only complete lines."""
        real_input = builtins.input

        def ask_input(prompt: object = "", /) -> str:
            return self.ask(str(prompt), has_echo=True) if sys.stdin.isatty() else real_input(prompt)

        def ask_password(prompt: str = "Password: ", stream: TextIO | None = None, **_: object) -> str:
            return self.ask(prompt, has_echo=False)

        builtins.input = ask_input
        getpass.getpass = ask_password


def attach(client: int) -> Terminal | None:
    """Returns the terminal of the client with this process ID, if it has one. Call this before the import."""
    try:
        descriptor = os.open("/dev/tty", os.O_RDWR)
    except OSError:
        return None
    leave_session(client)

    # On macOS, /dev/tty works only within the session.
    for candidate in (descriptor, 0, 2):
        if os.isatty(candidate):
            terminal = Terminal(candidate, client)
            terminal.replace_prompts()
            return terminal
    return None


def leave_session(client: int) -> None:
    """The leader of a group cannot start a session, so it first joins the client's. Its new group has the old ID."""
    with guard.paused():
        os.setpgid(0, os.getpgid(client))
        try:
            os.setsid()
        except PermissionError:
            # The old group still has a member, such as a daemon that a wrapper around Python has started.
            os.setpgid(0, 0)
            print("warning: the locustfile cannot use the terminal, so any prompt will hang", file=sys.stderr)
