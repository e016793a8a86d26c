"""Plants bottlenecks in two real stacks, and checks that the first finding names each, and nothing innocent."""

import argparse
import json
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import add_at_once, add_hyperscale, add_names
from ..processes import start_in
from ..reports import Json, Runner
from .plants import PLANTS, Plant
from .stacks import PASSWORD, Stack

RUN_LIMIT = 120
STAGGER = 5
STEPS = [{"name": name, "get": f"/{name}?id=${{random_int(1, 4999)}}"} for name in ("list", "search", "order", "pay")]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_names(parser, "--plants", PLANTS)
    # The cases share the machine, whose CPU is one of the resources.
    add_at_once(parser, 1)
    parser.add_argument("--show", action="store_true", help="Print the report of each case")


def run(options: argparse.Namespace) -> bool:
    def examine(name: str, folder: Path) -> CaseResult:
        plant = PLANTS[name]
        stack = plant.stack(Runner(options.hyperscale, folder), plant.settings)
        try:
            output = run_test(options.hyperscale, folder, test_of(stack, plant.load))
        finally:
            stack.stop()

        if options.show:
            print(name, output, sep="\n", flush=True)
        return CaseResult(problems_of(plant, json.loads((folder / "summary.json").read_text())))

    campaign = Campaign()
    campaign.run(options.plants, examine, options.at_once, STAGGER)
    return campaign.finish()


def test_of(stack: Stack, load: Json) -> Json:
    return {
        "target": stack.target,
        "secrets": {"PASSWORD": {"env": "PASSWORD"}},
        "observe": stack.observe(),
        "workflows": {"shop": {"load": load, "steps": STEPS, "graceful_stop": "3s"}},
        "thresholds": ["latency.p95 < 1s", "failed < 1%"],
    }


def run_test(hyperscale: str, folder: Path, test: Json) -> str:
    (folder / "test.yaml").write_text(json.dumps(test, indent=1))  # JSON is YAML too.
    command = [hyperscale, "run", "test.yaml", "--out", "json=summary.json", "--out", "html=report.html"]
    ending = start_in(folder, command, {"PASSWORD": PASSWORD}).wait(RUN_LIMIT)
    assert (folder / "summary.json").exists(), ending.output
    return ending.stdout


def problems_of(plant: Plant, summary: Json) -> list[str]:
    first = next(iter(summary.get("findings", [])), "")
    problems = [f"the first finding lacks {words}: {first}" for words in plant.words if words not in first]

    innocent = [cause for cause in summary.get("causes", []) if cause["server"] not in plant.servers]
    problems += [f"an innocent server is named: {cause['text']}" for cause in innocent]

    warnings = summary.get("scrape_problems", [])
    if plant.warning and (plant.warning not in str(warnings) or summary["verdict"] != "passed"):
        problems.append(f"the test is {summary['verdict']}, with the warnings {warnings}")
    if not plant.words and not plant.warning:
        problems += [f"a scrape had a problem: {warning}" for warning in warnings]
    return problems
