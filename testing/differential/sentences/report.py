"""Checks all statements of one report."""

import re
from dataclasses import dataclass

from ..reports import Json
from .claims import Evidence, Judgment, judge, require
from .findings import judge_findings
from .ramp_fields import RampFields
from .ramp_text import judge_ramp_text
from .stages import judge_stages

NOTHING_PASSED = "no thresholds: nothing passed"


@dataclass(frozen=True)
class Review:
    judgments: list[Judgment]
    limit_error: float | None = None  # See `RampFields.limit_error`.


def review_report(evidence: Evidence, summary: Json, output: str) -> Review:
    judgments = judge_findings(evidence, summary.get("findings", []))
    judgments += judge_stages(evidence, summary.get("stages", []))

    if evidence.case.latency_limit is None:
        return Review([*judgments, judge(NOTHING_PASSED, "the report", check_nothing_passed, summary, output)])
    if "ramp" not in summary:
        return Review(judgments)

    fields = RampFields(evidence, summary["ramp"])
    judgments += judge_ramp_text(evidence, summary["ramp"]["text"])
    return Review(judgments + fields.judgments(), fields.limit_error())


def check_nothing_passed(summary: Json, output: str) -> None:
    require("ramp" not in summary, f"the user has no thresholds, but the summary has {summary.get('ramp')}")
    for line in [*summary.get("findings", []), *output.splitlines()]:
        require(not re.search(r"\bpassed\b", line, re.IGNORECASE), f"the user has no thresholds, but it says: {line}")
