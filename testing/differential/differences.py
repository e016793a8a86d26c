"""Finds the differences between two sets of facts, and applies the table of intended ones."""

import math
import re
import tomllib
from collections.abc import Callable
from dataclasses import dataclass

from .facts import Facts
from .tools import HOME

ABSENT = "(absent)"


@dataclass(frozen=True)
class Difference:
    place: str
    code: str
    k6: str
    ours: str

    def __str__(self) -> str:
        start = next((at for at, (a, b) in enumerate(zip(self.k6, self.ours, strict=False)) if a != b), 0)
        start = start - 60 if start > 200 else 0
        k6, ours = (("…" if start else "") + text[start : start + 300] for text in (self.k6, self.ours))
        return f"  {self.place}\n    k6:   {k6}\n    ours: {ours}"


def differences(k6: Facts, ours: Facts, code_of: Callable[[str], str]) -> list[Difference]:
    """Of a container that differs itself, the contents are not compared."""
    found: list[Difference] = []
    inside: tuple[str, ...] = ()
    for place in {**k6, **ours}:
        left, right = k6.get(place, ABSENT), ours.get(place, ABSENT)
        if left != right and not place.startswith(inside):
            found.append(Difference(place, code_of(place), left, right))
            inside += (f"{place}.", f"{place}[")
    return found


@dataclass
class Row:
    name: str
    reason: str
    commands: list[str]
    place: str
    ours: str
    code: str = ""
    k6: str = ".*"
    rewrite: dict[str, str] | None = None
    more: int | None = None
    within: float | None = None
    uses: int = 0

    def explains(self, difference: Difference) -> bool:
        wanted = ((self.place, difference.place), (self.k6, difference.k6), (self.ours, difference.ours))
        if not all(re.fullmatch(pattern, text, re.DOTALL) for pattern, text in wanted):
            return False
        if self.within is not None:
            if not math.isclose(float(difference.k6), float(difference.ours), rel_tol=self.within):
                return False
        if self.more is not None and count_in(difference.ours) != count_in(difference.k6) + self.more:
            return False
        if self.rewrite is not None and not is_rewritten(difference, self.rewrite):
            return False
        return bool(re.search(self.code, difference.code))


def count_in(text: str) -> int:
    """The first number of a value; 0 for one that is absent."""
    found = re.search(r"\d+", text)
    return int(found[0]) if found else 0


def is_rewritten(difference: Difference, rules: dict[str, str]) -> bool:
    """Whether our value is k6's after these replacements. Requests are listed in the order of their text."""
    text = difference.k6
    for pattern, replacement in rules.items():
        text = re.sub(pattern, replacement, text)
    return sorted(re.split("[:,] ", text)) == sorted(re.split("[:,] ", difference.ours))


class Table:
    def __init__(self, command: str) -> None:
        rows = tomllib.loads((HOME / "intended.toml").read_text(encoding="utf-8"))
        self.rows = [Row(name, **row) for name, row in rows.items() if command in row["commands"]]

    def unexplained(self, found: list[Difference]) -> list[Difference]:
        rest = []
        for difference in found:
            if row := next((row for row in self.rows if row.explains(difference)), None):
                row.uses += 1
            else:
                rest.append(difference)
        return rest

    def report(self, *, with_unused: bool) -> None:
        for row in self.rows:
            if row.uses:
                print(f"intended, {row.uses} times: {row.name}")
            elif with_unused:
                print(f"never needed, consider removing it from intended.toml: {row.name}")
