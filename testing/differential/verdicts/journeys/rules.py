"""Compares the result of a journey with what the oracle expects."""

import json
from pathlib import Path
from typing import Any

from ...campaign import CaseResult
from ..case import Threshold
from ..oracle import SPARE
from ..tally import VERDICT_CODES, check_exit_code, check_junit, check_threshold, without_verdict
from .case import JourneyCase
from .languages import expression
from .log import Entry
from .oracle import JourneyOracle


def compare_journey(case: JourneyCase, log: list[Entry], lag: float, code: int | None, folder: Path) -> CaseResult:
    is_healthy = case.behavior.fault is None
    if code not in VERDICT_CODES or not log:
        return without_verdict(code, len(log), is_healthy=is_healthy)

    summary = json.loads((folder / "summary.json").read_text())
    oracle = JourneyOracle(case.journey, log, lag)
    found = CaseResult()
    check_exit_code(found, oracle.expectation(), code, summary, is_healthy=is_healthy)
    check_junit(found, code, folder)

    results = {result["expression"]: result for result in summary["thresholds"]}
    for threshold in case.journey.thresholds:
        name = expression(case.journey, threshold)
        if name in results:
            compare_threshold(found, oracle, threshold, results[name])
        else:
            found.problems.append(f"the summary does not list the threshold `{name}`")

    missing_load = oracle.missing_load()
    if "stalled" in missing_load:
        found.counts["stall"] += 1
        causes = [loss["cause"] for account in summary["account"] for loss in account["causes"]]
        if "stalled" not in causes:
            found.add_problem("stall unreported", f"the causes of missing load are {causes}, without `stalled`")
    if found.problems:
        for cause, fraction in missing_load.items():
            found.problems.append(f"in the log, at least {fraction:.0%} of the load is missing: {cause}")
    return found


def compare_threshold(found: CaseResult, oracle: JourneyOracle, threshold: Threshold, result: dict[str, Any]) -> None:
    name = f"`{result['expression']}`"
    is_complete = all(entry.status is not None for entry in oracle.waits.overdue)
    check_threshold(found, name, oracle.evaluate(threshold), result, is_complete=is_complete)

    if threshold.aggregate == "count":
        found.counts["count"] += 1
        count = oracle.count(threshold)
        value = result["value"] or 0
        if not count.low - SPARE <= value <= count.high + SPARE:
            found.add_problem("count wrong", f"{name} counts {value}, but the log has {count.low} to {count.high}")
