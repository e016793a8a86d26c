"""Compares the results of a threshold case with those that the oracle computes from the target's log."""

import json
from pathlib import Path

from ..campaign import CaseResult
from .case import Case
from .oracle import Oracle
from .tally import VERDICT_CODES, Expectation, check_exit_code, check_junit, check_threshold, without_verdict
from .target import Try


def compare(case: Case, log: list[Try], stall: float, code: int | None, folder: Path) -> CaseResult:
    if code not in VERDICT_CODES or not log:
        return without_verdict(code, len(log), is_healthy=not case.faults)
    summary = json.loads((folder / "summary.json").read_text())
    results = [result for result in summary["thresholds"] if not result["is_about_load"]]
    if [result["expression"] for result in results] != [threshold.expression for threshold in case.thresholds]:
        return CaseResult(["the summary does not list the thresholds of the test"])

    found = CaseResult()
    oracle = Oracle(case, log, stall)
    evaluations = [oracle.evaluate(threshold) for threshold in case.thresholds]
    is_all_answered = all(it.outcome != "unanswered" for it in log)
    is_complete = is_all_answered and all(account["missing"] == 0 for account in summary["account"])
    for threshold, evaluation, result in zip(case.thresholds, evaluations, results):
        check_threshold(found, json.dumps(threshold.written()), evaluation, result, is_complete=is_complete)

    expected: Expectation = "unclear"
    if any(evaluation.result == "fails" for evaluation in evaluations):
        expected = "fails"
    elif not case.faults and all(evaluation.result == "holds" for evaluation in evaluations):
        expected = "holds"

    check_exit_code(found, expected, code, summary, is_healthy=not case.faults)
    check_junit(found, code, folder)
    return found
