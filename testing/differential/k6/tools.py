"""Runs k6 and Hyperscale with the same command line and environment."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

HOME = Path(__file__).resolve().parent.parent


class CannotJudge(Exception):
    """The comparison itself cannot run, which says nothing about Hyperscale."""


@dataclass(frozen=True)
class Ending:
    code: int | None  # None if the process exceeded its time limit.
    stdout: str
    stderr: str


@dataclass(frozen=True)
class Tool:
    command: tuple[str, ...]

    @staticmethod
    def find(program: str) -> "Tool":
        path = shutil.which(program)
        if path is None:
            raise CannotJudge(f"cannot find the program {program}")
        path = os.path.abspath(path)
        return Tool((path,) if Path(path).name == "k6" else (path, "k6"))

    def call(
        self,
        words: Sequence[str],
        folder: Path,
        scratch: Path,
        env: Mapping[str, str],
        limit: float,
        on_start: Callable[[int], None] | None = None,
    ) -> Ending:
        """Passes on none of the caller's variables, so proxies and K6_… settings have no effect."""
        fixed = {"PATH": os.defpath, "HOME": str(scratch), "TZ": "UTC", "K6_NO_USAGE_REPORT": "true"}
        with subprocess.Popen(
            [*self.command, *words],
            cwd=folder,
            env={**env, **fixed},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            start_new_session=True,
        ) as process:
            try:
                if on_start:
                    on_start(process.pid)
                stdout, stderr = process.communicate(timeout=limit)
                return Ending(process.returncode, stdout, stderr)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                return Ending(None, *process.communicate())
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)


@dataclass(frozen=True)
class Tools:
    k6: Tool
    ours: Tool


# Without an address, k6 does not listen on its fixed API port, so several comparisons can run at once.
RUN = ("run", "--quiet", "--no-color", "--no-usage-report", "--address=")
