"""Runs a test that observes servers, and reads what it says about them."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from ..processes import start_in
from ..reports import Json

PASSED, FAILED, INCONCLUSIVE = "passed", "failed", "inconclusive"
RUN_LIMIT = 400


@dataclass(frozen=True)
class Run:
    summary: Json

    def unexpected_results(self, expected: Mapping[str, set[str]]) -> list[str]:
        """`expected` has the allowed results of each threshold, in the order of the test."""
        problems = []
        written = self.summary["thresholds"][: len(expected)]  # The default limits follow them.
        for (threshold, allowed), view in zip(expected.items(), written, strict=True):
            result = INCONCLUSIVE if view.get("not_judged") else PASSED if view["passed"] else FAILED
            if result not in allowed:
                problems.append(f"`{threshold}` is {result}: {view}, with {self.summary.get('scrape_problems')}")
        return problems


def run_test(hyperscale: str, folder: Path, observe: Json, workflows: Json, thresholds: list[str]) -> Run:
    test = {"observe": observe, "workflows": workflows, "thresholds": thresholds}
    (folder / "test.yaml").write_text(json.dumps(test, indent=1))  # JSON is YAML too.
    ending = start_in(folder, [hyperscale, "run", "test.yaml", "--out", "json=summary.json"], {}).wait(RUN_LIMIT)
    assert (folder / "summary.json").exists(), ending.output
    return Run(json.loads((folder / "summary.json").read_text()))
