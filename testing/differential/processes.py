"""Starts Hyperscale and the reference programs, isolated from the user's settings and with a time limit."""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar, TypeVar

Command = Sequence[str | Path]
Value = TypeVar("Value")


class CannotCompare(Exception):
    """The comparison itself cannot run, which says nothing about Hyperscale."""


@dataclass(frozen=True)
class Ending:
    code: int | None  # None if the process exceeded its time limit.
    stdout: str
    stderr: str

    @property
    def output(self) -> str:
        return self.stdout + self.stderr


class Process:
    """A program in its own process group, so that killing it also ends its children."""

    running: ClassVar[set["Process"]] = set()

    def __init__(self, command: Command, folder: Path, environment: Mapping[str, str]) -> None:
        self.child = subprocess.Popen(
            command,
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            start_new_session=True,
        )
        self.running.add(self)

    def wait(self, limit_seconds: float) -> Ending:
        try:
            stdout, stderr = self.child.communicate(timeout=limit_seconds)
            ending = Ending(self.child.returncode, stdout, stderr)
        except subprocess.TimeoutExpired:
            self.kill()
            ending = Ending(None, *self.child.communicate())

        self.running.discard(self)
        return ending

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):  # The group may have just ended.
            os.killpg(self.child.pid, signal.SIGKILL)

    @classmethod
    def kill_all(cls) -> None:
        while cls.running:
            cls.running.pop().kill()


# Each node has a home directory of its own, so commands could not find a gate's local token.
GATE_TOKEN = "differential-tests"
GATE_VARIABLES = {"HYPERSCALE_TOKENS": f"local:admin:{GATE_TOKEN}"}
GATE_HEADERS = {"authorization": f"Bearer {GATE_TOKEN}"}


def clean_own_environment() -> None:
    """Keeps the user's proxies and Hyperscale settings away from this process and all that it starts."""
    for name in list(os.environ):
        if name.upper().startswith("HYPERSCALE_") or name.upper().endswith("_PROXY"):
            del os.environ[name]
    os.environ.update(NO_COLOR="1", K6_NO_USAGE_REPORT="true", HYPERSCALE_TOKEN=GATE_TOKEN)


def start_in(folder: Path, command: Command, variables: Mapping[str, str] | None = None) -> Process:
    """Starts a program that keeps its state and its history of runs in `folder`."""
    homes = {"XDG_STATE_HOME": str(folder / "state"), "XDG_DATA_HOME": str(folder / "share")}
    return Process(command, folder, {**os.environ, **homes, **(variables or {})})


def output_of(*command: str | Path, cwd: Path | None = None) -> str:
    """Runs a utility that is expected to succeed, and returns its standard output."""
    environment = {**os.environ, "PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"}
    try:
        ending = Process(command, cwd or Path(), environment).wait(300)
    except FileNotFoundError as error:
        raise CannotCompare(f"cannot find the program {command[0]}") from error

    if ending.code != 0:
        raise CannotCompare(f"`{' '.join(map(str, command))}` failed: {ending.output.strip()}")
    return ending.stdout


def until(condition: str, poll: Callable[[], Value | None], seconds: float = 120) -> Value:
    """Returns the first true result of `poll`. Errors are retried, because a starting server can fail in any way."""
    deadline = time.monotonic() + seconds
    last_error = None
    while time.monotonic() < deadline:
        try:
            if value := poll():
                return value
        except Exception as error:
            last_error = error
        time.sleep(0.05)
    raise TimeoutError(f"waited {seconds} s until {condition}") from last_error
