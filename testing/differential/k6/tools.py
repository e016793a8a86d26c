"""Runs k6 and Hyperscale with the same command line and environment."""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from ..processes import Ending, Process

HOME = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Tool:
    command: tuple[str, ...]

    @staticmethod
    def at(path: str) -> "Tool":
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
        process = Process([*self.command, *words], folder, {**env, **fixed})
        if on_start:
            on_start(process.child.pid)
        return process.wait(limit)


@dataclass(frozen=True)
class Tools:
    k6: Tool
    ours: Tool


# Without an address, k6 does not listen on its fixed API port, so several comparisons can run at once.
RUN = ("run", "--quiet", "--no-color", "--no-usage-report", "--address=")
