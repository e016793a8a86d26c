"""Starts and interrupts the program under test, on Unix, on Windows, or under an emulator."""

from __future__ import annotations

import ctypes
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PureWindowsPath
from typing import TypeVar

Value = TypeVar("Value")

# Only a hang should reach this limit, even with an unoptimized build under an emulator.
LIMIT_SECONDS = 180

# Windows sends Ctrl-C to all processes of the sender's console, so a helper process joins that of the program.
SEND_CTRL_C = """
import ctypes, sys
kernel = ctypes.WinDLL("kernel32", use_last_error=True)
kernel.FreeConsole()
is_ready = kernel.AttachConsole(int(sys.argv[1])) and kernel.SetConsoleCtrlHandler(None, True)
if not (is_ready and kernel.GenerateConsoleCtrlEvent(0, 0)):
    sys.exit(ctypes.get_last_error())
"""


@dataclass(frozen=True)
class Program:
    path: Path
    emulator: Sequence[str] = ()

    @property
    def is_for_windows(self) -> bool:
        return self.path.suffix.lower() == ".exe"

    def command(self, *arguments: str) -> list[str]:
        return [*self.emulator, str(self.path), *arguments]

    def spell(self, path: Path) -> str:
        """Writes an absolute path as the program's users would. Wine shows the root directory as drive Z."""
        if self.is_for_windows and not path.drive:
            return str(PureWindowsPath(f"Z:{path}"))
        return str(path)


class Process:
    """A running program. It writes to a terminal's descriptor, or else to files, which cannot fill up like pipes."""

    def __init__(self, command: list[str], folder: Path, variables: Mapping[str, str], terminal: int | None) -> None:
        self.logs = Path(tempfile.mkdtemp(prefix="logs-", dir=folder))
        flags = 0
        if sys.platform == "win32":
            flags = subprocess.CREATE_NO_WINDOW  # The program gets its own, hidden console.

        with (self.logs / "stdout").open("wb") as stdout, (self.logs / "stderr").open("wb") as stderr:
            self.child = subprocess.Popen(
                command,
                cwd=folder,
                env=variables,
                stdin=subprocess.DEVNULL if terminal is None else terminal,
                stdout=stdout if terminal is None else terminal,
                stderr=stderr if terminal is None else terminal,
                creationflags=flags,
                start_new_session=sys.platform != "win32",
            )

    @property
    def stdout(self) -> str:
        return (self.logs / "stdout").read_text("utf-8", "replace")

    @property
    def output(self) -> str:
        return self.stdout + (self.logs / "stderr").read_text("utf-8", "replace")

    def has_ended(self) -> bool:
        return self.child.poll() is not None

    def until(self, condition: str, poll: Callable[[], Value | None]) -> Value:
        """Returns the first true result of `poll`. Fails if the program ends before that."""
        deadline = time.monotonic() + LIMIT_SECONDS
        while True:
            is_last_try = self.has_ended() or time.monotonic() > deadline
            if value := poll():
                return value
            if is_last_try:
                raise AssertionError(f"expected that {condition}\n{self}")
            time.sleep(0.05)

    def expect_exit(self, code: int) -> Process:
        self.until("the program ends", self.has_ended)
        if self.child.returncode != code or "panicked" in self.output:
            raise AssertionError(f"expected exit code {code} and no panic\n{self}")
        return self

    def press_ctrl_c(self) -> None:
        if sys.platform == "win32":
            subprocess.run([sys.executable, "-c", SEND_CTRL_C, str(self.child.pid)], check=True, timeout=LIMIT_SECONDS)
        else:
            self.child.send_signal(signal.SIGINT)  # Wine turns the signal into a console event.

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def __str__(self) -> str:
        return f"command: {self.child.args!r}\nexit code: {self.child.poll()}\n{self.output}"


def stop_ignoring_ctrl_c() -> None:
    """A CI system may start this suite with Ctrl-C ignored, which the program would inherit."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if sys.platform == "win32":
        if not ctypes.windll.kernel32.SetConsoleCtrlHandler(None, False):
            raise ctypes.WinError()
