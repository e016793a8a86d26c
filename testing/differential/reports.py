"""Runs a test with Hyperscale, and reads its report."""

import json
import re
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from .processes import start_in

Json = dict[str, Any]
# A step, and the outcomes that it should have. A pause has none.
ExpectedStep = tuple[Json, str | None]

LIMIT_SECONDS = 420

# The summary has these metrics for single steps only where a threshold asks for them.
BY_STEP = {
    **dict.fromkeys(["sql", "redis"], ["calls_unknown"]),
    **dict.fromkeys(["mqtt", "nats", "amqp", "kafka"], ["messages_sent", "messages_unknown"]),
}


class Step:
    """What the report says of a step, which may never have run."""

    def __init__(self, row: Json | None = None) -> None:
        totals: Json = row["totals"] if row else {"outcomes": {}, "retries": 0}
        self.outcomes: dict[str, int] = {name: count for name, count in totals["outcomes"].items() if count}
        self.ok = self.outcomes.get("ok", 0)
        self.retries: int = totals["retries"]
        self.failed = sum(self.outcomes.values()) - self.ok
        self.metrics: list[Json] = row["metrics"] if row else []

    def metric(self, name: str, aggregate: str = "count") -> float | None:
        return next((it["values"].get(aggregate) for it in self.metrics if it["name"] == name), None)

    def count(self, name: str) -> int:
        return cast(int, self.metric(name) or 0)

    def __repr__(self) -> str:
        own = {it["name"]: it["values"]["count"] for it in self.metrics if it["name"].startswith(("calls_", "messag"))}
        return f"{self.outcomes}, {self.retries} retries, {own}"


class Report(Step):
    def __init__(self, summary: Json, output: str, code: int) -> None:
        super().__init__(summary)
        self.summary, self.output, self.code = summary, output, code
        self.steps = {row["name"].rsplit("/", 1)[-1]: Step(row) for row in summary["steps"]}
        for row in summary["thresholds"]:
            if asked := re.fullmatch(r"(\w+)\{step=.*/(.*)\} >= 0", row["expression"]):
                self[asked[2]].metrics.append({"name": asked[1], "values": {"count": row["value"]}})

    def __getitem__(self, name: str | None) -> Step:
        return self.steps[name] if name in self.steps else Step()


def by_step(steps: Sequence[Json], path: str) -> Iterator[str]:
    for step in steps:
        if "group" in step:
            yield from by_step(step["group"]["steps"], f"{path}/{step['group']['name']}")
        for key in step if "name" in step else ():
            yield from (f"{metric}{{step={path}/{step['name']}}} >= 0" for metric in BY_STEP.get(key, ()))


def workflow(steps: Sequence[Json], vus: int = 1, iterations: int = 1, **more: Any) -> Json:
    return {"load": {"vus": vus, "iterations": iterations}, "on_error": "continue", "steps": steps, **more}


@dataclass(frozen=True)
class Runner:
    """Runs each test in a new folder within `directory`."""

    hyperscale: str
    directory: Path

    def start(self, test: Json, *flags: str) -> Callable[[], Report]:
        """Returns a function that waits for the report."""
        folder = Path(tempfile.mkdtemp(dir=self.directory))
        thresholds = [line for name, flow in test["workflows"].items() for line in by_step(flow["steps"], name)]
        (folder / "test.yaml").write_text(json.dumps({"thresholds": thresholds, **test}, indent=1))  # JSON is YAML too.

        command = [self.hyperscale, "run", "test.yaml", "--quiet", "--force", "--out", "json=result.json", *flags]
        process = start_in(folder, command)

        def wait_for_report() -> Report:
            ending = process.wait(LIMIT_SECONDS)
            if ending.code not in (0, 99, 108, 115) or "panicked" in ending.output:
                raise AssertionError(f"exit code {ending.code}: {ending.output}")
            return Report(json.loads((folder / "result.json").read_text()), ending.output, ending.code)

        return wait_for_report

    def run(self, test: Json) -> Report:
        return self.start(test)()

    def run_steps(self, rows: Sequence[ExpectedStep]) -> Report:
        """Runs the steps once, and asserts their outcomes."""
        steps = [{"name": f"s{at}", **step} if outcome else step for at, (step, outcome) in enumerate(rows)]
        report = self.run({"workflows": {"w": workflow(steps)}})

        for at, (step, outcome) in enumerate(rows):
            seen = " ".join(sorted(report[f"s{at}"].outcomes))
            assert seen == (outcome or ""), f"step {at} is {seen}, not {outcome}: {step}\n{report.output}"
        return report
