"""Compares what two tools did with one input. A note excuses only the sources that it concerns."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from ..differences import ABSENT, Difference
from .notes import Scope


@dataclass(frozen=True)
class Sent:
    """A normalized request. Without a text, it marks where a source ran but sent nothing."""

    text: str
    # Known only for the original tool. There are several candidates if its threads run in parallel.
    sources: frozenset[str] = frozenset()
    connection: str = ""  # `new` or `reused`, if the tools are meant to agree on that.

    def __str__(self) -> str:
        return f"{self.text} {self.connection}".rstrip()


@dataclass
class Transcript:
    requests: list[Sent] = field(default_factory=list)
    # Statements such as `s3 failed 2 times`, each with the sources that it is about.
    outcomes: dict[str, set[str]] = field(default_factory=dict)
    # How often each source ran, if the outcomes also state that.
    runs: Counter[str] = field(default_factory=Counter)
    is_ordered: bool = True

    def __str__(self) -> str:
        return "\n".join([*(str(sent) for sent in self.requests if sent.text), *sorted(self.outcomes)])


def unexcused(original: Transcript, imported: Transcript, scope: Scope) -> list[Difference]:
    """Returns the differences outside `scope`. With an empty scope, the transcripts must be equal."""
    # The original shows no position for the additional runs of a source. Their requests can therefore be anywhere,
    # and it is the outcomes that keep other sources from running more often.
    has_extra_runs = any(imported.runs[source] > original.runs[source] for source in scope.requests)
    compare_requests = compare_in_order if original.is_ordered else compare_in_any_order
    found = compare_requests(original.requests, imported.requests, scope.requests, has_extra_runs)

    for outcome, sources in original.outcomes.items():
        if outcome not in imported.outcomes and not sources & scope.outcomes:
            found.append(Difference("outcome", "", outcome, ABSENT))
    for outcome, sources in imported.outcomes.items():
        if outcome not in original.outcomes and not sources & scope.outcomes:
            found.append(Difference("outcome", "", ABSENT, outcome))
    return found


def compare_in_order(
    original: Sequence[Sent], imported: Sequence[Sent], excused: set[str], has_extra_runs: bool
) -> list[Difference]:
    """Matches like a glob pattern: an excused request stands for any number of requests, and all others are literal."""
    # All positions in `imported` at which a match of the original requests so far can end.
    positions = [0]
    follows_wildcard = has_extra_runs

    for expected in original:
        if expected.sources & excused:
            follows_wildcard = True
            continue
        if not expected.text:
            continue

        if follows_wildcard:
            # Whether a connection is reused depends on the previous request, which is excused here.
            matches = [at for at in range(positions[0], len(imported)) if imported[at].text == expected.text]
        else:
            matches = [at for at in positions if at < len(imported) and str(imported[at]) == str(expected)]
        if not matches:
            has_counterpart = not follows_wildcard and positions[0] < len(imported)
            return [mismatch(expected, str(imported[positions[0]]) if has_counterpart else ABSENT)]

        positions = [at + 1 for at in matches]
        follows_wildcard = has_extra_runs

    if follows_wildcard or positions[-1] == len(imported):
        return []
    return [Difference("additional request", "", ABSENT, str(imported[positions[-1]]))]


def compare_in_any_order(
    original: Sequence[Sent], imported: Sequence[Sent], excused: set[str], has_extra_runs: bool
) -> list[Difference]:
    unmatched = Counter(sent.text for sent in imported)
    for expected in original:
        if expected.text and not expected.sources & excused:
            if not unmatched[expected.text]:
                return [mismatch(expected, ABSENT)]
            unmatched[expected.text] -= 1

    if has_extra_runs or any(sent.sources & excused for sent in original):
        return []
    return [Difference("additional request", "", ABSENT, text) for text in unmatched.elements()]


def mismatch(expected: Sent, ours: str) -> Difference:
    return Difference(f"request of {' or '.join(sorted(expected.sources)) or 'no source'}", "", str(expected), ours)
