"""Reads Locust's keys, without taking the input that is meant for the shell or for a prompt."""

from __future__ import annotations

import os
import select
import termios
import tty
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import gevent

from .terminal import Terminal

STDIN = 0
POLL_S = 0.2


def listen(terminal: Terminal | None, actions: dict[str, Callable[[], object]]) -> None:
    """Replaces Locust's input listener. Standard input can be a terminal that does not control the client."""
    original_modes: list[Any] | None = None
    try:
        while os.isatty(STDIN):
            if may_read(terminal):
                original_modes = original_modes or termios.tcgetattr(STDIN)
                # The shell resets the modes while the client is suspended.
                tty.setcbreak(STDIN, termios.TCSANOW)
                if action := actions.get(read_key()):
                    action()
            gevent.sleep(POLL_S)
    except (OSError, termios.error):
        return  # The terminal was closed.
    finally:
        with suppress(OSError, termios.error):
            if original_modes and may_read(terminal):
                termios.tcsetattr(STDIN, termios.TCSANOW, original_modes)


def may_read(terminal: Terminal | None) -> bool:
    return terminal is None or (terminal.is_in_foreground() and not terminal.prompt_lock.locked())


def read_key() -> str:
    has_input, _, _ = select.select([STDIN], [], [], 0)
    return os.read(STDIN, 1).decode("latin-1") if has_input else ""
