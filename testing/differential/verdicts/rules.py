"""Compares the results of Hyperscale with those that the oracle computes from the target's log."""

import json
from pathlib import Path
from xml.etree import ElementTree

from ..campaign import CaseResult
from .case import Case
from .oracle import Oracle
from .target import Try

PASSED, FAILED, INCONCLUSIVE = 0, 99, 115
ROWS = {
    "inconclusive": "inconclusive cases (115)",
    "fails": "cases that the log fails by a clear margin",
    f"fails {FAILED}": "  failed (99)",
    f"fails {INCONCLUSIVE}": "  inconclusive (115)",
    f"fails {PASSED}": "  wrong passes (0)",
    "threshold fails": "thresholds that the log fails by a clear margin",
    "threshold wrongly passed": "  wrongly passed",
    "threshold holds": "thresholds that the log holds, with nothing unanswered or missing",
    "threshold wrongly failed": "  wrongly failed",
    "healthy": "cases with a healthy target",
    "healthy holds": "  that the log holds by a clear margin",
    f"healthy {FAILED}": "    wrongly failed (99)",
    f"healthy {INCONCLUSIVE}": "    wrongly inconclusive (115)",
    "junit": "cases whose JUnit contradicts the exit code",
}


def compare(case: Case, log: list[Try], stall: float, code: int | None, folder: Path) -> CaseResult:
    if code not in (PASSED, FAILED, INCONCLUSIVE) or not log:
        return CaseResult([f"no verdict: exit code {code} after {len(log)} tries"])
    summary = json.loads((folder / "summary.json").read_text())
    results = [result for result in summary["thresholds"] if not result["is_about_load"]]
    if [result["expression"] for result in results] != [threshold.expression for threshold in case.thresholds]:
        return CaseResult(["the summary does not list the thresholds of the test"])

    found = CaseResult()
    found.counts["inconclusive"] += code == INCONCLUSIVE
    oracle = Oracle(case, log, stall)
    evaluations = [oracle.evaluate(threshold) for threshold in case.thresholds]
    is_all_answered = all(it.outcome != "unanswered" for it in log)
    is_complete = is_all_answered and all(account["missing"] == 0 for account in summary["account"])
    for threshold, evaluation, result in zip(case.thresholds, evaluations, results):
        told = f"{json.dumps(threshold.written())} has the value {result['value']}; in the log, {evaluation.figures}"
        if evaluation.result == "fails":
            found.counts["threshold fails"] += 1
            if result["passed"]:
                found.add_problem("threshold wrongly passed", f"wrongly passed: {told}")
        elif evaluation.result == "holds" and is_complete:
            found.counts["threshold holds"] += 1
            if not result["passed"] and not result.get("not_judged"):
                found.add_problem("threshold wrongly failed", f"wrongly failed: {told}")

    if any(evaluation.result == "fails" for evaluation in evaluations):
        found.counts.update(["fails", f"fails {code}"])
        if code == PASSED:
            found.problems.append("exit code 0, although the log fails a threshold")
    if not case.faults:
        found.counts["healthy"] += 1
        if all(evaluation.result == "holds" for evaluation in evaluations):
            found.counts["healthy holds"] += 1
            if code != PASSED:
                reason = summary.get("inconclusive", "a threshold failed")
                found.add_problem(f"healthy {code}", f"exit code {code} with a healthy target: {reason}")

    if junit_objects(folder / "junit.xml") != (code != PASSED):
        found.add_problem("junit", f"JUnit contradicts exit code {code}")
    return found


def junit_objects(path: Path) -> bool:
    """True if any element is a failure or an error, or counts one."""
    elements = ElementTree.parse(path).iter()
    return any(
        it.tag in ("failure", "error") or it.get("failures", "0") != "0" or it.get("errors", "0") != "0"
        for it in elements
    )
