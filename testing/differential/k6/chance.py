"""Tells times, random values, and IDs from real differences, by what differs between runs of k6 itself."""

import re
from collections import Counter
from collections.abc import Sequence

from ..differences import ABSENT, Difference, Facts

WORD = re.compile(r"([^\W_]+)")


def has_lasting_words(ours: list[str], theirs: list[list[str]]) -> bool:
    """For texts of varying length: words that each has equally often must be in ours too, in order if that is fixed."""
    counts = [Counter(words) for words in theirs]
    lasting = {word for word in counts[0] if word.isalpha() and len({each[word] for each in counts}) == 1}
    our_order, *their_orders = (tuple(word for word in words if word in lasting) for words in (ours, *theirs))
    return our_order in their_orders if len(set(their_orders)) == 1 else sorted(our_order) == sorted(their_orders[0])


def is_chance(difference: Difference, k6_runs: Sequence[Facts]) -> bool:
    """Only the words that vary in k6 can differ."""
    texts = {run.get(difference.place, ABSENT) for run in k6_runs}
    if len(texts) == 1:
        return False
    theirs, ours = [WORD.split(text) for text in texts], WORD.split(difference.ours)
    if len({len(words) for words in theirs}) > 1:
        return has_lasting_words(ours, theirs)
    if len(ours) != len(theirs[0]):
        return False
    return all(word == column[0] or len(set(column)) > 1 for word, *column in zip(ours, *theirs, strict=True))
