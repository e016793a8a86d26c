"""Finds the differences between what the reference did and what Hyperscale did."""

import os
from collections.abc import Callable
from dataclasses import dataclass

# Values by their place, such as `requests[0].headers.cookie`.
Facts = dict[str, str]

ABSENT = "(absent)"


@dataclass(frozen=True)
class Difference:
    place: str
    code: str  # The input that led to the difference.
    reference: str
    ours: str

    def __str__(self) -> str:
        # Long values are shown from shortly before their first difference.
        common = len(os.path.commonprefix([self.reference, self.ours]))
        start = common - 60 if common > 200 else 0
        reference, ours = (("…" if start else "") + text[start : start + 300] for text in (self.reference, self.ours))
        return f"  {self.place}\n    reference: {reference}\n    ours:      {ours}"


def differences(reference: Facts, ours: Facts, code_of: Callable[[str], str]) -> list[Difference]:
    """Compares all places, except for the contents of a container that differs itself."""
    found: list[Difference] = []
    inside: tuple[str, ...] = ()
    for place in {**reference, **ours}:
        expected = reference.get(place, ABSENT)
        actual = ours.get(place, ABSENT)
        if expected != actual and not place.startswith(inside):
            found.append(Difference(place, code_of(place), expected, actual))
            inside += (f"{place}.", f"{place}[")
    return found
