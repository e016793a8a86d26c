"""The checks that all kinds of cases share, and the rows in which the final report counts them."""

from pathlib import Path
from typing import Any, Literal
from xml.etree import ElementTree

from ..campaign import CaseResult
from .oracle import Evaluation

# What the log says of a whole case: it must not pass, it must pass, or it may have either verdict.
Expectation = Literal["fails", "holds", "unclear"]

PASSED, FAILED, INCONCLUSIVE = 0, 99, 115
VERDICT_CODES = (PASSED, FAILED, INCONCLUSIVE)
ROWS = {
    "inconclusive": "inconclusive cases (115)",
    "fails": "cases that must not pass, according to the log",
    f"fails {FAILED}": "  failed (99)",
    f"fails {INCONCLUSIVE}": "  inconclusive (115)",
    f"fails {PASSED}": "  wrong passes (0)",
    "holds": "cases that must pass",
    f"holds {FAILED}": "  wrongly failed (99)",
    f"holds {INCONCLUSIVE}": "  wrongly inconclusive (115)",
    "unclear": "cases that may have either verdict",
    "unclear journeys": "  journeys",
    "unclear thresholds": "  threshold cases",
    "healthy": "cases with a healthy target",
    "healthy holds": "  that must pass",
    "healthy not passed": "  that did not pass, whatever the log says",
    "threshold fails": "thresholds that the log fails by a clear margin",
    "threshold wrongly passed": "  wrongly passed",
    "threshold holds": "thresholds that the log holds, with nothing unanswered or missing",
    "threshold wrongly failed": "  wrongly failed",
    "stall": "journeys with a clear stall",
    "stall unreported": "  without the cause `stalled`",
    "count": "counts of requests, statuses, and retries in journeys",
    "count wrong": "  that differ from the log",
    "junit": "cases whose JUnit contradicts the exit code",
}


def without_verdict(code: int | None, tries: int, *, is_healthy: bool) -> CaseResult:
    found = CaseResult([f"no verdict: exit code {code} after {tries} tries"])
    if is_healthy:
        found.counts.update(["healthy", "healthy not passed"])
    return found


def check_exit_code(
    found: CaseResult, expected: Expectation, code: int | None, summary: dict[str, Any], *, is_healthy: bool
) -> None:
    found.counts.update([expected, f"{expected} {code}"])
    found.counts["inconclusive"] += code == INCONCLUSIVE
    if is_healthy:
        found.counts.update(["healthy", f"healthy {expected}"])
        found.counts["healthy not passed"] += code != PASSED

    if expected == "fails" and code == PASSED:
        found.problems.append("wrong pass: exit code 0, although the log fails the test")
    elif expected == "holds" and code != PASSED:
        reason = summary.get("inconclusive", "a threshold failed")
        found.problems.append(f"exit code {code}, although the log passes the test: {reason}")


def check_threshold(
    found: CaseResult, name: str, evaluation: Evaluation, result: dict[str, Any], *, is_complete: bool
) -> None:
    comparison = f"{name} has the value {result['value']}; in the log, {evaluation.figures}"
    if evaluation.result == "fails":
        found.counts["threshold fails"] += 1
        if result["passed"]:
            found.add_problem("threshold wrongly passed", f"wrongly passed: {comparison}")
    elif evaluation.result == "holds" and is_complete:
        found.counts["threshold holds"] += 1
        if not result["passed"] and not result.get("not_judged"):
            found.add_problem("threshold wrongly failed", f"wrongly failed: {comparison}")


def check_junit(found: CaseResult, code: int | None, folder: Path) -> None:
    if junit_objects(folder / "junit.xml") != (code != PASSED):
        found.add_problem("junit", f"JUnit contradicts exit code {code}")


def junit_objects(path: Path) -> bool:
    """True if any element is a failure or an error, or counts one."""
    elements = ElementTree.parse(path).iter()
    return any(
        it.tag in ("failure", "error") or it.get("failures", "0") != "0" or it.get("errors", "0") != "0"
        for it in elements
    )
