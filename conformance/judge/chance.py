"""Tells times, random values, and IDs from real differences, by what differs between runs of k6 itself."""

import re
from collections.abc import Sequence

from .differences import ABSENT, Difference
from .facts import Facts

WORD = re.compile(r"([^\W_]+)")


def is_chance(difference: Difference, k6_runs: Sequence[Facts]) -> bool:
    """Only the words that vary in k6 can differ. If even their number varies, the lasting ones must be there."""
    texts = {run.get(difference.place, ABSENT) for run in k6_runs}
    if len(texts) == 1:
        return False
    theirs, ours = [WORD.split(text) for text in texts], WORD.split(difference.ours)
    if len({len(words) for words in theirs}) > 1:
        lasting = set.intersection(*(set(words) for words in theirs))
        return all(word in ours for word in lasting if word.isalpha())
    if len(ours) != len(theirs[0]):
        return False
    return all(word == column[0] or len(set(column)) > 1 for word, *column in zip(ours, *theirs, strict=True))
