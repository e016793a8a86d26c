"""Errors for the user, with the file and the line in the test's own code."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Callable, Iterable
from types import FrameType

LIBRARIES = (os.path.dirname(os.__file__), os.path.dirname(__file__), "<")


class Refusal(BaseException):
    """The test cannot run as written. An `except Exception` of Locust or the file must not hide that."""


def is_own(path: str) -> bool:
    return not path.startswith(LIBRARIES) and "-packages/" not in path and not path.endswith("__main__.py")


def place(innermost_first: Iterable[tuple[FrameType, int]]) -> str:
    """` at file:line`, or nothing if no frame is the test's own."""
    for frame, line in innermost_first:
        path = frame.f_code.co_filename
        if is_own(path) and not path.startswith("src/gevent"):
            return f" at {os.path.basename(path)}:{line}"
    return ""


def caller() -> str:
    return place(traceback.walk_stack(sys._getframe()))


def raised_at(error: BaseException) -> str:
    if isinstance(error, SyntaxError) and error.filename and is_own(error.filename):
        return f" at {os.path.basename(error.filename)}:{error.lineno}"
    return place(reversed(list(traceback.walk_tb(error.__traceback__))))


def is_own_exit(error: BaseException) -> bool:
    """Whether the test's code has called `sys.exit()`. Locust's main function ends with that call too."""
    return isinstance(error, SystemExit) and bool(raised_at(error))


def text_of(error: object, convert: Callable[[object], str]) -> str:
    try:
        return convert(error)
    except Exception:  # Some libraries' errors cannot be printed, but must count all the same.
        return type(error).__name__


def describe(error: BaseException) -> str:
    if isinstance(error, Refusal):
        return str(error)
    message = error.msg if isinstance(error, SyntaxError) else text_of(error, str)
    if isinstance(error, ModuleNotFoundError):
        message += f"; install its package for {sys.executable}. Workers need it in requirements.txt"
    return f"{type(error).__name__}{raised_at(error)}{': ' if message else ''}{message}"
