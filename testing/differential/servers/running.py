"""Runs a test with Hyperscale, and reads its report."""

import json
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path

# The summary has these metrics for single steps only where a threshold asks for them.
BY_STEP = {
    **dict.fromkeys(["sql", "redis"], ["calls_unknown"]),
    **dict.fromkeys(["mqtt", "nats", "amqp", "kafka"], ["messages_sent", "messages_unknown"]),
}


class Step:
    """What the report says of a step, which may never have run."""

    def __init__(self, row=None):
        totals = row["totals"] if row else {"outcomes": {}, "retries": 0}
        self.outcomes = {name: count for name, count in totals["outcomes"].items() if count}
        self.ok, self.retries = self.outcomes.get("ok", 0), totals["retries"]
        self.failed = sum(self.outcomes.values()) - self.ok
        self.metrics = row["metrics"] if row else []

    def metric(self, name, aggregate="count"):
        return next((it["values"].get(aggregate) for it in self.metrics if it["name"] == name), None)

    def count(self, name):
        return self.metric(name) or 0

    def __repr__(self):
        own = {it["name"]: it["values"]["count"] for it in self.metrics if it["name"].startswith(("calls_", "messag"))}
        return f"{self.outcomes}, {self.retries} retries, {own}"


class Report(Step):
    def __init__(self, summary, output, code):
        super().__init__(summary)
        self.summary, self.output, self.code = summary, output, code
        self.steps = {row["name"].rsplit("/", 1)[-1]: Step(row) for row in summary["steps"]}
        for row in summary["thresholds"]:
            if asked := re.fullmatch(r"(\w+)\{step=.*/(.*)\} >= 0", row["expression"]):
                self[asked[2]].metrics.append({"name": asked[1], "values": {"count": row["value"]}})

    def __getitem__(self, name):
        return self.steps.get(name, Step())


def by_step(steps, path):
    for step in steps:
        if "group" in step:
            yield from by_step(step["group"]["steps"], f"{path}/{step['group']['name']}")
        for key in step if "name" in step else ():
            yield from (f"{metric}{{step={path}/{step['name']}}} >= 0" for metric in BY_STEP.get(key, ()))


def start(directory, test, *flags):
    """Returns a function that waits for the report."""
    directory = Path(tempfile.mkdtemp(dir=directory))
    asked = [it for name, own in test["workflows"].items() for it in by_step(own["steps"], name)]
    test = {"thresholds": asked, **test}
    # JSON is YAML too.
    (directory / "test.yaml").write_text(json.dumps(test, indent=1))
    variables = {**os.environ, "XDG_STATE_HOME": str(directory), "XDG_DATA_HOME": str(directory)}
    command = [os.environ["HYPERSCALE"], "run", "test.yaml", "--quiet", "--force", "--out", "json=result.json", *flags]
    with open(directory / "output", "w") as output:
        process = subprocess.Popen(command, cwd=directory, env=variables, stdout=output, stderr=output)

    def report():
        try:
            code = process.wait(420)
        finally:
            process.kill()
        output = (directory / "output").read_text()
        assert code in (0, 99, 108, 115) and "panicked" not in output, f"exit code {code}: {output}"
        return Report(json.loads((directory / "result.json").read_text()), output, code)

    return report


def run(directory, test, *flags):
    return start(directory, test, *flags)()


def workflow(steps, vus=1, iterations=1, **more):
    return {"load": {"vus": vus, "iterations": iterations}, "on_error": "continue", "steps": steps, **more}


def run_steps(directory, rows, **top):
    """Runs steps once, and compares their outcomes with those beside them. A pause has none."""
    steps = [{"name": f"s{at}", **step} if outcome else step for at, (step, outcome) in enumerate(rows)]
    report = run(directory, {**top, "workflows": {"w": workflow(steps)}})
    for at, (step, outcome) in enumerate(rows):
        seen = " ".join(sorted(report[f"s{at}"].outcomes))
        assert seen == (outcome or ""), f"step {at} is {seen}, not {outcome}: {step}\n{report.output}"
    return report


def until(what, ask, seconds=120):
    """The first answer that is true. A server that starts may fail in any way."""
    end, error = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if answer := ask():
                return answer
        except Exception as last:
            error = last
        time.sleep(0.05)
    raise AssertionError(f"waited {seconds} s until {what}") from error


def on(*servers):
    """Marks a fixed case, which gets each of these servers."""

    def mark(example):
        example.servers = servers
        return example

    return mark
