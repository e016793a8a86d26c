"""Splits the findings of a summary into sentences, and checks them in order."""

import re
from collections.abc import Sequence

from . import clues, outages, rises
from .claims import Evidence, Judgment, judge_sentence

KINDS = [*outages.KINDS, *rises.KINDS, *clues.KINDS]
# The clause about `Server-Timing` counts as a sentence, because it can follow several kinds of headline.
SEPARATOR = re.compile(r"\. |; (?=in `Server-Timing`|in the target's metrics)")


def judge_findings(evidence: Evidence, findings: Sequence[str]) -> list[Judgment]:
    sentences = [sentence for finding in findings for sentence in SEPARATOR.split(finding.removesuffix("."))]
    evidence.rises = rises.lasting_rises(sentences)
    return [judge_sentence(KINDS, evidence, sentence) for sentence in sentences]
