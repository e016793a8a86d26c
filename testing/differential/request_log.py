"""Reads the result of each single call from the outputs of `hyperscale run`."""

import csv
import json
from dataclasses import dataclass
from pathlib import Path

OUTPUT_FLAGS = ["--out", "requests=requests.csv", "--out", "failures=failures.jsonl"]


@dataclass(frozen=True)
class Call:
    ended_at: float  # By `time.time()`.
    step: str
    status: int  # 0 without a response.
    outcome: str


def read_calls(folder: Path) -> list[Call]:
    """Returns the last attempt of each call, in order. A test that was refused has none."""
    path = folder / "requests.csv"
    rows = csv.DictReader(path.read_text().splitlines() if path.exists() else [])
    calls = [
        Call(float(row["time_unix_ms"]) / 1000, row["step"].rpartition("/")[2], int(row["status"] or 0), row["outcome"])
        for row in rows
        if row["retried"] != "true"
    ]
    return sorted(calls, key=lambda call: call.ended_at)


def read_last_errors(folder: Path) -> dict[str, str]:
    """Returns the most recent error message of each step that has failed."""
    path = folder / "failures.jsonl"
    rows = map(json.loads, path.read_text().splitlines() if path.exists() else [])
    return {row["step"].rpartition("/")[2]: row["error"] or row["cause"] for row in rows}
