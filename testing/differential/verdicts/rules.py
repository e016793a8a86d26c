"""Holds the results of Hyperscale against the judgments from the log."""

import json
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

from case import Case
from judge import Judge
from server import Try

PASSED, FAILED, INCONCLUSIVE = 0, 99, 115
ROWS = {
    "cases": "cases",
    "inconclusive": "  inconclusive (115)",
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
    "violated": "cases with a violation",
}


@dataclass
class Findings:
    violations: list[str] = field(default_factory=list)
    # By the keys of `ROWS`.
    counts: Counter[str] = field(default_factory=Counter)

    def violate(self, row: str, text: str) -> None:
        self.counts[row] += 1
        self.violations.append(text)


def compare(case: Case, log: list[Try], stall: float, code: int, folder: Path) -> Findings:
    if code not in (PASSED, FAILED, INCONCLUSIVE) or not log:
        return Findings([f"no verdict: exit code {code} after {len(log)} tries"])
    summary = json.loads((folder / "summary.json").read_text())
    results = [result for result in summary["thresholds"] if not result["is_about_load"]]
    if [result["expression"] for result in results] != [threshold.expression for threshold in case.thresholds]:
        return Findings(["the summary does not list the thresholds of the test"])

    found = Findings()
    found.counts["inconclusive"] += code == INCONCLUSIVE
    judge = Judge(case, log, stall)
    judgments = [judge.judge(threshold) for threshold in case.thresholds]
    is_all_answered = all(it.outcome != "unanswered" for it in log)
    is_complete = is_all_answered and all(account["missing"] == 0 for account in summary["account"])
    for threshold, judgment, result in zip(case.thresholds, judgments, results):
        told = f"{json.dumps(threshold.written())} has the value {result['value']}; in the log, {judgment.figures}"
        if judgment.result == "fails":
            found.counts["threshold fails"] += 1
            if result["passed"]:
                found.violate("threshold wrongly passed", f"wrongly passed: {told}")
        elif judgment.result == "holds" and is_complete:
            found.counts["threshold holds"] += 1
            if not result["passed"] and not result.get("not_judged"):
                found.violate("threshold wrongly failed", f"wrongly failed: {told}")

    if any(judgment.result == "fails" for judgment in judgments):
        found.counts.update(["fails", f"fails {code}"])
        if code == PASSED:
            found.violations.append("exit code 0, although the log fails a threshold")
    if not case.faults:
        found.counts["healthy"] += 1
        if all(judgment.result == "holds" for judgment in judgments):
            found.counts["healthy holds"] += 1
            if code != PASSED:
                reason = summary.get("inconclusive", "a threshold failed")
                found.violate(f"healthy {code}", f"exit code {code} with a healthy target: {reason}")

    if junit_objects(folder / "junit.xml") != (code != PASSED):
        found.violate("junit", f"JUnit contradicts exit code {code}")
    return found


def junit_objects(path: Path) -> bool:
    """True if any element is a failure or an error, or counts one."""
    elements = ElementTree.parse(path).iter()
    return any(
        it.tag in ("failure", "error") or it.get("failures", "0") != "0" or it.get("errors", "0") != "0"
        for it in elements
    )
