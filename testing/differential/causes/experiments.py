"""Plants bottlenecks in two real stacks, and checks that `capacity --find-bottleneck` names the step behind each."""

import argparse
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import add_at_once, add_hyperscale, add_names
from ..processes import start_in
from ..reports import Runner
from .stacks import Bookshop, BoxOffice, Stack
from .suite import STAGGER, STEPS

SEARCH_LIMIT = 1800


@dataclass(frozen=True)
class Plant:
    stack: type[Stack]
    settings: Mapping[str, object]
    # The step that needs the most of the limiting resource.
    step: str


PLANTS = {
    "python-lock": Plant(Bookshop, {"HOT_ROW": 1}, "order"),
    "python-lock-and-pool": Plant(Bookshop, {"HOT_ROW": 1, "POOL": 8}, "order"),
    "python-dependency": Plant(Bookshop, {"TELLERS": 2}, "pay"),
    "python-dependency-and-workers": Plant(Bookshop, {"TELLERS": 2, "THREADS": 10}, "pay"),
    "python-query-and-pool": Plant(Bookshop, {"SEARCH_FACTOR": 10, "POOL": 5}, "search"),
    "python-query-and-workers": Plant(Bookshop, {"SEARCH_FACTOR": 15, "THREADS": 9}, "search"),
    "python-pool": Plant(Bookshop, {"POOL": 2}, "order"),
    "node-lock": Plant(BoxOffice, {"HOT_ROW": 1}, "order"),
    "node-pool": Plant(BoxOffice, {"POOL": 2}, "order"),
    "node-cpu": Plant(BoxOffice, {"CPU_SECONDS": 0.09}, "pay"),
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_names(parser, "--plants", PLANTS)
    add_at_once(parser, 5)


def run(options: argparse.Namespace) -> bool:
    def examine(name: str, folder: Path) -> CaseResult:
        plant = PLANTS[name]
        stack = plant.stack(Runner(options.hyperscale, folder), plant.settings)
        try:
            output = search(options.hyperscale, folder, stack)
        finally:
            stack.stop()

        bottleneck = json.loads((folder / "summary.json").read_text())["capacity"].get("bottleneck", {})
        print(f"{name}: {bottleneck.get('text')}", flush=True)
        return CaseResult([] if bottleneck.get("steps") == [f"shop/{plant.step}"] else [output])

    campaign = Campaign()
    campaign.run(options.plants, examine, options.at_once, STAGGER)
    return campaign.finish()


def search(hyperscale: str, folder: Path, stack: Stack) -> str:
    test = {
        "target": stack.target,
        "workflows": {"shop": {"load": {"rate": "8/s", "duration": "10s"}, "steps": STEPS}},
        "thresholds": ["latency.p95 < 2s", "failed < 1%"],
    }
    (folder / "test.yaml").write_text(json.dumps(test, indent=1))  # JSON is YAML too.

    command = [hyperscale, "capacity", "test.yaml", "--max-rate=60/s", "--find-bottleneck", "--out=json=summary.json"]
    ending = start_in(folder, command, {}).wait(SEARCH_LIMIT)
    assert (folder / "summary.json").exists(), ending.output
    return ending.output
