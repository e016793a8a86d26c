"""Compares two builds of a CPU-bound service with `--against`, beside busy loops that start and stop at random."""

import argparse
import json
import shutil
import signal
import socket
import sys
import tempfile
from collections import Counter
from functools import partial
from pathlib import Path
from random import Random

from ..campaign import Campaign, CaseResult
from ..daemons import Program, free_port
from ..options import add_at_once, add_cases, add_hyperscale
from ..processes import start_in, until

STEPS = ("list", "search", "order")
SLOWDOWN = 1.15
TOLERANCE = "--tolerance=5%"
EQUAL, ONE_SLOWER, ALL_SLOWER = "equal builds", "one step is slower", "all steps are slower"
# The kind of a case is given by its seed, so 180 seeds have 100, 40, and 40 of them.
KINDS = [EQUAL, ONE_SLOWER, EQUAL, ALL_SLOWER, EQUAL, ONE_SLOWER, EQUAL, ALL_SLOWER, EQUAL]
VERDICTS: dict[int | None, str] = {0: "passed", 99: "worse", 115: "inconclusive"}
BASELINE_RUNS = 5
STAGGER = 3

BUSY_LOOP = """
import random, sys, time
random.seed(sys.argv[1])
while True:
    time.sleep(random.expovariate(1 / 8))
    end = time.monotonic() + random.expovariate(1 / 8)
    while time.monotonic() < end:
        pass
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_cases(parser, "0..180")
    add_at_once(parser, 1)
    parser.add_argument("--seconds", type=int, default=60, help="Duration of a run. Default: %(default)s")
    parser.add_argument("--loops", type=int, default=2, help="Number of busy loops. Default: %(default)s")
    parser.add_argument("--show", action="store_true", help="Print the comparison of each case")


def kind_of(seed: int) -> str:
    return KINDS[seed % len(KINDS)]


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()
    with tempfile.TemporaryDirectory() as directory:
        summaries = Path(directory)
        first_seed = options.cases[0]
        loops = [Program(summaries, sys.executable, "-c", BUSY_LOOP, f"{first_seed}/{n}") for n in range(options.loops)]
        try:
            campaign.run(options.cases, partial(examine, options, summaries), options.at_once, STAGGER)
        finally:
            for loop in loops:
                loop.stop(signal.SIGKILL)
        campaign.counts.update(score_baselines(options, summaries))

    check_goals(campaign, Counter(map(kind_of, options.cases)))
    return campaign.finish()


def examine(options: argparse.Namespace, summaries: Path, seed: int, folder: Path) -> CaseResult:
    kind = kind_of(seed)
    slower = {EQUAL: [], ONE_SLOWER: [Random(seed).choice(STEPS)], ALL_SLOWER: STEPS}[kind]
    old_port, new_port = free_port(), free_port()
    test = {
        "name": "keys",
        "target": f"http://127.0.0.1:{new_port}",
        "warmup": "2s",
        "workflows": {
            "shop": {
                "load": {"rate": "30/s", "duration": f"{options.seconds}s"},
                "steps": [{"name": step, "get": f"/{step}"} for step in STEPS],
            }
        },
    }
    (folder / "test.yaml").write_text(json.dumps(test, indent=1))  # JSON is YAML too.

    services = [start_service(folder, old_port, []), start_service(folder, new_port, list(slower))]
    try:
        flags = [f"--against=http://127.0.0.1:{old_port}", TOLERANCE, "--cores=1", "--out=json=summary.json"]
        ending = start_in(folder, [options.hyperscale, "run", "test.yaml", *flags]).wait(options.seconds + 120)
    finally:
        for service in services:
            service.stop(signal.SIGKILL)

    if ending.code not in VERDICTS:
        return CaseResult([ending.output])
    shutil.copy(folder / "summary.json", summaries / f"{seed}.json")
    if options.show:
        comparison = json.loads((folder / "summary.json").read_text())["comparison"]
        intervals = [change["interval"] for change in comparison["changes"] if "interval" in change]
        shown = ", ".join(f"{interval['low']:+.1%}..{interval['high']:+.1%}" for interval in intervals)
        print(f"{seed} ({kind}): {shown}\n  {comparison['headline']}", flush=True)
    return CaseResult(counts=Counter([f"{kind}, with --against: {VERDICTS[ending.code]}"]))


def start_service(folder: Path, port: int, slower: list[str]) -> Program:
    def is_listening() -> bool | None:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0 or None

    factors = [SLOWDOWN if step in slower else 1 for step in STEPS]
    service = Program(folder, "node", Path(__file__).with_name("service.cjs"), port, *factors)
    until("the service listens", is_listening)
    return service


def score_baselines(options: argparse.Namespace, summaries: Path) -> Counter[str]:
    """Compares the new build of each case with the latest earlier runs of the unchanged service."""
    counts: Counter[str] = Counter()
    unchanged: list[str] = []
    for seed in options.cases:
        file = f"{seed}.json"
        if not (summaries / file).exists():
            continue
        if len(unchanged) >= BASELINE_RUNS:
            command = [options.hyperscale, "compare", *unchanged[-BASELINE_RUNS:], file, "--check", TOLERANCE]
            verdict = VERDICTS[start_in(summaries, command).wait(60).code]
            counts[f"{kind_of(seed)}, with a baseline of {BASELINE_RUNS} runs: {verdict}"] += 1
        if kind_of(seed) == EQUAL:
            unchanged.append(file)
    return counts


def check_goals(campaign: Campaign, cases: Counter[str]) -> None:
    def count(kind: str, verdict: str) -> int:
        return campaign.counts[f"{kind}, with --against: {verdict}"]

    campaign.require(count(EQUAL, "worse") <= 0.01 * cases[EQUAL], "over 1% of equal builds are called worse")
    campaign.require(count(EQUAL, "passed") >= 0.9 * cases[EQUAL], "fewer than 90% of equal builds pass")
    for kind in (ONE_SLOWER, ALL_SLOWER):
        campaign.require(count(kind, "worse") >= 0.9 * cases[kind], f"if {kind}, fewer than 90% are called worse")
        campaign.require(count(kind, "passed") == 0, f"a run has passed although {kind}")
