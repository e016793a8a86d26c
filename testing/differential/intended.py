"""Reads and applies `intended.toml`. docs/internals/conformance.md describes its fields."""

import math
import re
import threading
import tomllib
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from .differences import Difference

TABLE = Path(__file__).with_name("intended.toml")


@dataclass(frozen=True)
class Row:
    name: str
    reason: str
    commands: list[str]
    place: str
    ours: str
    code: str = ""
    reference: str = ".*"
    rewrite: dict[str, str] = field(default_factory=dict)
    more: int | None = None
    within: float | None = None

    def explains(self, difference: Difference) -> bool:
        reference = difference.reference
        ours = difference.ours
        patterns = ((self.place, difference.place), (self.reference, reference), (self.ours, ours))
        if not all(re.fullmatch(pattern, text, re.DOTALL) for pattern, text in patterns):
            return False

        if self.within is not None and not math.isclose(float(reference), float(ours), rel_tol=self.within):
            return False
        if self.more is not None and count_in(ours) != count_in(reference) + self.more:
            return False
        if self.rewrite and sorted_items(self.rewritten(reference)) != sorted_items(ours):
            return False
        return bool(re.search(self.code, difference.code))

    def rewritten(self, text: str) -> str:
        for pattern, replacement in self.rewrite.items():
            text = re.sub(pattern, replacement, text)
        return text


class IntendedDifferences:
    """The rows for one command, such as `k6 members`, and how often each was needed."""

    def __init__(self, command: str, table: Path = TABLE) -> None:
        rows = [Row(name, **fields) for name, fields in tomllib.loads(table.read_text(encoding="utf-8")).items()]
        self.rows = [row for row in rows if command in row.commands]
        self.uses: Counter[str] = Counter()
        self.lock = threading.Lock()

    def explains(self, difference: Difference) -> bool:
        for row in self.rows:
            if row.explains(difference):
                with self.lock:
                    self.uses[row.name] += 1
                return True
        return False

    def unexplained(self, found: list[Difference]) -> list[Difference]:
        return [difference for difference in found if not self.explains(difference)]

    def ignores(self, place: str, value: str, code: str) -> bool:
        """Returns whether a row allows the value in both tools, so that a suite can drop it before comparing."""
        return self.explains(Difference(place, code, value, value))

    def rewritten(self, place: str, reference: str) -> str:
        """Turns a value of the reference into the one that Hyperscale is meant to have."""
        for row in self.rows:
            ours = row.rewritten(reference)
            if ours != reference and self.explains(Difference(place, "", reference, ours)):
                reference = ours
        return reference

    def report(self, *, with_unused: bool = False) -> None:
        for row in self.rows:
            if self.uses[row.name]:
                print(f"intended, {self.uses[row.name]} times: {row.name}")
            elif with_unused:
                print(f"never needed, consider removing it from intended.toml: {row.name}")


def count_in(text: str) -> int:
    """Returns the first number of a value, or 0 for a value that is absent."""
    found = re.search(r"\d+", text)
    return int(found[0]) if found else 0


def sorted_items(text: str) -> list[str]:
    """Concurrent requests are listed in the order of their text, which a rewrite can change."""
    return sorted(re.split("[:,] ", text))
