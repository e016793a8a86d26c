"""Some scripts send their summary to a server. Its measurements are ignored, as in the summary itself."""

import json
import re
from typing import Any

from .facts import describe_summary

TEXT_SUMMARY = re.compile(r"data_received\.{3,}: ")
MEASUREMENT = re.compile(r"\b\d[\d.]*( [kMG]?B(/s)?|/s|[nµm]?s)\b")
SAMPLED_LINE = re.compile(r"vus(_max)?\.{3,}: ")


def without_times(summary: dict[str, Any]) -> dict[str, Any]:
    described = describe_summary(summary)
    for name, metric in summary["metrics"].items():
        if metric["type"] == "trend":  # Nearly all trends hold times.
            described["metrics"][name]["values"] = {"count": metric["values"].get("count")}
    return described


def without_measurements(value: Any) -> Any:
    if isinstance(value, dict):
        if "metrics" in value and "root_group" in value:
            return without_times(value)
        return {key: without_measurements(item) for key, item in value.items()}
    if isinstance(value, str) and TEXT_SUMMARY.search(value):
        # The width of the columns follows from the measurements.
        lines = (" ".join(line.split()) for line in MEASUREMENT.sub("(measured)", value).splitlines())
        return "\n".join(line for line in lines if not SAMPLED_LINE.match(line))
    return value


def describe_body(body: Any) -> Any:
    if not isinstance(body, str) or not TEXT_SUMMARY.search(body):
        return body
    try:
        return without_measurements(json.loads(body))
    except json.JSONDecodeError:
        return without_measurements(body)
