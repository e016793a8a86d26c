"""What the server has seen of a test with several VUs, without all that depends on timing."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable
from itertools import groupby, pairwise
from typing import Any

from ..differences import Facts
from .crowd_cases import ARRIVALS, COUNTED, Case
from .facts import flatten

Report = dict[str, Any]


def distinct(values: Iterable[object]) -> list[str]:
    return sorted({json.dumps(value, sort_keys=True) for value in values})


def of_scenario(case: Case, name: str, reports: list[Report], metrics: Report) -> Report:
    scenario = case.scenarios[name]
    executor = scenario["executor"]
    by_vu: dict[int, list[Report]] = defaultdict(list)
    for report in reports:
        by_vu[report["vu"][0]].append(report)
    numbers = sorted(report["iterationInTest"] for report in reports)
    facts: Report = {
        "same": distinct(report["same"] for report in reports),
        "numbers of iterations are unique": len(set(numbers)) == len(numbers),
        "a VU has one state": all(len({report["instance"] for report in own}) == 1 for own in by_vu.values()),
        "iterations of a VU count up": all(
            a["iterationInScenario"] < b["iterationInScenario"] for own in by_vu.values() for a, b in pairwise(own)
        ),
        "progress is a share": all(0 <= report["progress"] <= 1 for report in reports),
    }
    # One VU may take all shared iterations before another has started, unless the test holds it.
    if executor not in ARRIVALS and (executor != "shared-iterations" or case.is_stopped):
        facts["VUs"] = len(by_vu)
    if executor in COUNTED and not case.is_stopped:
        facts["iterationInTest"] = str(numbers)
        facts["uses of rows"] = str(sorted(Counter(report["row"] for report in reports).values()))
        facts["hits"] = metrics.get(f"hits{{scenario:{name}}}", {}).get("values", {}).get("count")
        if scenario["vus"] == 1:
            facts["progress"] = str([round(report["progress"], 6) for report in reports])
    if executor == "per-vu-iterations":
        facts["iterations of VUs"] = distinct([each["iterationInScenario"] for each in own] for own in by_vu.values())
        for metric in ("checks", "http_req_failed"):
            facts[metric] = metrics.get(f"{metric}{{scenario:{name}}}")
    return facts


def of_numbers(reports: list[Report], vus_max: int) -> Report:
    """A number belongs to a scenario from the first of its reports to the last."""
    owners: dict[int, list[str]] = defaultdict(list)
    for report in reports:
        known = owners[report["vu"][0]]
        known += [report["name"]] * (known[-1:] != [report["name"]])
    return {
        "beyond vus_max": str(sorted(number for number in owners if not 1 <= number <= vus_max)),
        "in two scenarios at once": str([number for number, names in owners.items() if len(set(names)) < len(names)]),
        "__VU is idInTest": all(len(set(report["vu"])) == 1 for report in reports),
    }


def order_of_phases(log: list[tuple[str, Report]]) -> str:
    """An interrupted iteration does not wait for its response, so the server may read its report after later ones."""
    as_sent = sorted(log, key=lambda entry: entry[1]["sentAt"])
    phases = [kind for kind, _ in as_sent if kind in ("setup", "iteration", "teardown", "summary")]
    return " ".join(kind for kind, _ in groupby(phases))


def facts_of(case: Case, log: list[tuple[str, Report]], code: int | None, vus_max: int) -> Facts:
    """`log` has the kind and the content of each report, in the order of arrival."""
    by_kind: dict[str, list[Report]] = defaultdict(list)
    for kind, report in log:
        by_kind[kind].append(report)
    iterations = by_kind["iteration"]
    metrics = by_kind["summary"][0]["metrics"] if by_kind["summary"] else {}
    is_counted = all(each["executor"] in COUNTED for each in case.scenarios.values())
    facts = {
        "exit code": code,
        "phases": order_of_phases(log),
        "versions of the SharedArray": len({report["version"] for _, report in log}),
        "after the stop": distinct(report["name"] for report in by_kind["late"]),
        "setup data": distinct(report["list"] for report in iterations if "list" in report),
        "VU numbers": of_numbers(iterations, vus_max),
        "thresholds": {name: metric["thresholds"] for name, metric in metrics.items() if metric.get("thresholds")},
        "iterations": metrics.get("iterations", {}).get("values", {}).get("count") if is_counted else None,
    }
    facts |= {kind: [report["same"] for report in by_kind[kind]] for kind in ("setup", "teardown", "summary")}
    for name in sorted({report["name"] for report in iterations}):
        facts[name] = of_scenario(case, name, [each for each in iterations if each["name"] == name], metrics)
    return {place: value for key, fact in facts.items() for place, value in flatten(key, fact).items()}
