"""Assigns `worker_index`, so that a replacement gets the same part of the data as the process that it replaces."""

from __future__ import annotations

from collections.abc import Callable


class WorkerIndexes:
    def __init__(self, homes: dict[str, str], is_gone: Callable[[str], bool]) -> None:
        # For each process that has named one, the core on which its users began.
        self.homes = homes
        self.is_gone = is_gone
        self.by_home: dict[str, int] = {}
        self.by_process: dict[str, int] = {}
        self.count = 0

    def index_of(self, process: str) -> int:
        if process not in self.by_process:
            home = self.homes.get(process, process)
            if home not in self.by_home:
                index = self.take_index()
                # If the index's previous home gets a process again, that process needs another index.
                self.by_home = {other: held for other, held in self.by_home.items() if held != index}
                self.by_home[home] = index
            self.by_process[process] = self.by_home[home]
        return self.by_process[process]

    def take_index(self) -> int:
        """Load from a lost datacenter has new homes, so it takes the indexes that are no longer in use."""
        in_use = {index for process, index in self.by_process.items() if not self.is_gone(process)}
        index = min(set(range(self.count + 1)) - in_use)
        self.count = max(self.count, index + 1)
        return index
