"""Compares single values and distributions, within a tolerance."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from ..differences import Difference


def equal(place: str, expected: object, actual: object, tolerance: float = 0) -> Iterator[Difference]:
    """Yields a difference unless the values are equal, or are numbers within the tolerance."""
    if isinstance(expected, int | float) and isinstance(actual, int | float) and abs(expected - actual) <= tolerance:
        return
    if expected != actual:
        yield Difference(place, "", f"{expected} ± {tolerance}" if tolerance else str(expected), str(actual))


def alike(
    place: str, expected: Sequence[float], actual: Sequence[float], margin: float, outliers: int = 0
) -> Iterator[Difference]:
    """Yields a difference unless two distributions agree, rank by rank."""
    if exceeds(actual, expected, margin, outliers) or exceeds(expected, actual, margin, outliers):
        allowance = f"± {margin:g}" + (f", except for {outliers}" if outliers else "")
        yield Difference(place, "", f"{summarize(expected)} ({allowance})", summarize(actual))


def exceeds(values: Sequence[float], limits: Sequence[float], margin: float, outliers: int) -> bool:
    """Ignores the largest `outliers` values, and compares each other value with the limit of its rank."""
    ranks = zip_longest(descending(values)[outliers:], descending(limits), fillvalue=0.0)
    return any(value > limit + margin for value, limit in ranks)


def summarize(values: Sequence[float]) -> str:
    counts = Counter(round(value, 1) for value in descending(values))
    return ", ".join(f"{count} × {value:g}" for value, count in counts.items()) or "none"


def descending(values: Sequence[float]) -> list[float]:
    return sorted(values, reverse=True)
