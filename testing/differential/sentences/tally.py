"""Counts the true and the false sentences of each kind, over all cases."""

from collections import Counter
from collections.abc import Sequence
from statistics import median

from . import findings, ramp_fields, ramp_text
from .claims import UNKNOWN_KIND
from .report import NOTHING_PASSED, Review

# A single false statement of these kinds fails its case.
STRICT_KINDS = (UNKNOWN_KIND, NOTHING_PASSED, *ramp_fields.STRICT_KINDS)
# Any other kind may be false once in this number of appearances, and once if it has fewer.
APPEARANCES_PER_FALSE = 100


class Tally:
    def __init__(self, reviews: Sequence[Review]) -> None:
        judgments = [judgment for review in reviews for judgment in review.judgments]
        self.appearances = Counter(judgment.kind for judgment in judgments)
        self.false = Counter(judgment.kind for judgment in judgments if judgment.truth is not None)
        self.limit_errors = [review.limit_error for review in reviews if review.limit_error is not None]

    def table(self) -> str:
        """Also lists the kinds of sentence that never appeared, since the campaign says nothing about them."""
        kinds = {*self.appearances, *(kind.name for kind in findings.KINDS), *(kind.name for kind in ramp_text.KINDS)}
        lines = ["appeared  false  kind"]
        lines += [f"{self.appearances[kind]:8}  {self.false[kind]:5}  {kind}" for kind in sorted(kinds)]

        if self.limit_errors:
            lines += [
                f"{len(self.limit_errors)} ramps crossed a known limit",
                f"  largest overstatement: {max(0, *self.limit_errors):.1%}",
                f"  median understatement: {-median(self.limit_errors):.1%}",
            ]
        return "\n".join(lines)

    def complaints(self) -> list[str]:
        complaints = [] if self.appearances else ["no report had a statement"]
        for kind, count in sorted(self.false.items()):
            allowed = 0 if kind in STRICT_KINDS else max(1, self.appearances[kind] // APPEARANCES_PER_FALSE)
            if count > allowed:
                complaints.append(f"`{kind}` is false in {count} of its {self.appearances[kind]} appearances")
        return complaints
