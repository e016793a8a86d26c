"""Reads the samples that `--out json` writes."""

import json
import re
from typing import Any

from .facts import MEASURED

# These belong to the iteration or the process, not to a call of the case.
UNOWNED = ("iterations", "iteration_duration", "data_sent", "data_received")


def samples_by_case(lines: str) -> dict[str, dict[str, list[dict[str, Any]]]]:
    """Groups samples by their tag `case`, then by metric, in an order that does not depend on timing."""
    cases: dict[str, dict[str, list[dict[str, Any]]]] = {}
    for line in lines.splitlines():
        sample = json.loads(line)
        metric, data = sample["metric"], sample["data"]
        tags = dict(data.get("tags") or {})
        if sample["type"] != "Point" or "case" not in tags or metric in UNOWNED:
            continue
        if "error" in tags:
            tags["error"] = "(a message)"
        value = "(measured)" if MEASURED.match(metric) else float(data["value"])
        described = {"tags": tags, "value": value, "metadata": data.get("metadata")}
        cases.setdefault(tags.pop("case"), {}).setdefault(metric, []).append(described)
    for metrics in cases.values():
        for samples in metrics.values():
            # Only k6 has credentials in its URLs, so they must not decide the order.
            samples.sort(key=lambda each: re.sub(r'//[^/@"]*@', "//", json.dumps(each, sort_keys=True)))
    return cases
