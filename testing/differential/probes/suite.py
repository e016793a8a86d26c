"""Runs generated tests of looping VUs, and compares each verdict with what a probe at a fixed rate has seen."""

import argparse
import asyncio
import multiprocessing
import os
import shlex
import shutil
from pathlib import Path

from ..campaign import Campaign, CaseResult, case_folder
from ..options import REPOSITORY, add_at_once, add_cases, add_hyperscale, add_program
from ..processes import start_in
from ..verdicts.tally import FAILED, INCONCLUSIVE, PASSED, VERDICT_CODES, Expectation
from .case import FAILED_ALLOWED, SLOW_ALLOWED, Case, generate
from .languages import write_test
from .probe import Experience, probe
from .target import Target

RUN_LIMIT = 90
STAGGER = 1.0
# A share misses or meets its limit by a wide margin if it is this many times as large, or as small.
WIDE_MARGIN = 3
# The load was sent if a fault has held the users for less than this share of their time.
DELAYED_MAX = 0.05
# At most one in this number of the cases that should pass may fail to.
CASES_PER_MISS = 100
ROWS = {
    "fails": "cases in which the probe breaks a threshold by a wide margin",
    f"fails {FAILED}": "  failed (99)",
    f"fails {INCONCLUSIVE}": "  inconclusive (115)",
    f"fails {PASSED}": "  wrong passes (0)",
    "holds": "cases in which it meets both by a wide margin, and the load was sent",
    f"holds {FAILED}": "  failed (99)",
    f"holds {INCONCLUSIVE}": "  inconclusive (115)",
    "unclear": "cases that may have either verdict",
    "healthy": "cases with a healthy target",
    "healthy not passed": "  that did not pass",
}


def expectation(seen: Experience, delayed_share: float) -> Expectation:
    ratio = max(seen.slow / SLOW_ALLOWED, seen.failed / FAILED_ALLOWED)
    if ratio >= WIDE_MARGIN:
        return "fails"
    return "holds" if ratio <= 1 / WIDE_MARGIN and delayed_share < DELAYED_MAX else "unclear"


async def run_beside_probe(options: argparse.Namespace, case: Case, folder: Path) -> CaseResult:
    target = Target(case)
    server = await asyncio.start_server(target.serve, "127.0.0.1", 0, backlog=1024)
    port = server.sockets[0].getsockname()[1]
    probing = asyncio.create_task(probe(target, port))

    test = write_test(case, f"http://127.0.0.1:{port}")
    (folder / test.file_name).write_text(test.text)
    command = [options.hyperscale, "run", test.file_name, "--out", "json=summary.json", *test.flags]
    process = start_in(folder, command, {"HYPERSCALE_PYTHON": options.python})
    ending = await asyncio.to_thread(process.wait, RUN_LIMIT)
    (folder / "output.txt").write_text(f"{shlex.join(command)}\n{ending.output}\n", encoding="utf-8")

    if ending.code not in VERDICT_CODES or not target.users:
        return CaseResult([str(case), f"no verdict: exit code {ending.code}"])
    seen = await probing
    server.close()

    expected = expectation(seen, target.test_delay / (case.users * case.duration))
    found = CaseResult()
    found.counts.update([expected, f"{expected} {ending.code}"])
    if case.fault is None:
        found.counts.update(healthy=1)
        found.counts["healthy not passed"] += ending.code != PASSED

    report = f"the probe saw {seen.slow:.1%} slow and {seen.failed:.1%} failed requests"
    if expected == "fails" and ending.code == PASSED:
        found.problems += [str(case), f"wrong pass: {report}"]
    elif ending.code != PASSED and (expected == "holds" or case.fault is None):
        # Chance can make a healthy target look troubled, so only the rate of these cases is limited. The campaign
        # deletes the folder of a case without problems.
        copy = shutil.copytree(folder, case_folder(case.seed), dirs_exist_ok=True)
        print(f"case {case.seed}\n  {case}\n  exit code {ending.code}, but {report}\n  files: {copy}", flush=True)
    return found


def examine(options: argparse.Namespace, seed: int, folder: Path) -> CaseResult:
    return asyncio.run(run_beside_probe(options, generate(seed), folder))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_cases(parser, "0..100")
    add_at_once(parser, 12)


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()

    # Each target has its own process and session, so that a busy one does not delay the others.
    with multiprocessing.get_context("fork").Pool(options.at_once, initializer=os.setsid) as processes:

        def examine_in_process(seed: int, folder: Path) -> CaseResult:
            return processes.apply_async(examine, (options, seed, folder)).get(2 * RUN_LIMIT)

        campaign.run(options.cases, examine_in_process, options.at_once, STAGGER)

    counts = campaign.counts
    misses = {"healthy": counts["healthy not passed"], "holds": counts["holds"] - counts[f"holds {PASSED}"]}
    for row, count in misses.items():
        allowed = max(1, counts[row] // CASES_PER_MISS)
        campaign.require(count <= allowed, f"{count} of the {counts[row]} {ROWS[row]} did not pass")
    return campaign.finish(ROWS)
