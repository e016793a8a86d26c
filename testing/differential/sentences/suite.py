"""Runs generated tests against a target with known troubles, and checks each sentence of the report in its log."""

import argparse
import asyncio
import json
import multiprocessing
import os
import shutil
from pathlib import Path

from ..campaign import Campaign, CaseResult, case_folder
from ..options import REPOSITORY, add_at_once, add_cases, add_hyperscale, add_program
from ..verdicts.tally import VERDICT_CODES
from .claims import Evidence
from .drawing import generate
from .report import Review, review_report
from .tally import STRICT_KINDS, Tally
from .trial import RUN_LIMIT, run_trial

STAGGER = 1.5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_cases(parser, "0..300")
    add_at_once(parser, 14)


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()
    reviews: list[Review] = []

    # Each target has its own process and session, so that a busy one does not delay the others.
    with multiprocessing.get_context("fork").Pool(options.at_once, initializer=os.setsid) as processes:

        def examine_in_process(seed: int, folder: Path) -> CaseResult:
            result, review = processes.apply_async(examine, (options, seed, folder)).get(2 * RUN_LIMIT)
            reviews.append(review)
            return result

        campaign.run(options.cases, examine_in_process, options.at_once, STAGGER)

    tally = Tally(reviews)
    print(tally.table())
    for complaint in tally.complaints():
        campaign.require(False, complaint)
    return campaign.finish()


def examine(options: argparse.Namespace, seed: int, folder: Path) -> tuple[CaseResult, Review]:
    case = generate(seed)
    description = f"{case.language}, {case.shape}, {case.unit}, {case.trouble}"
    trial = asyncio.run(run_trial(options.hyperscale, options.python, case, folder))
    if trial.ending.code not in VERDICT_CODES or not trial.log.entries:
        return CaseResult([description, f"no report: exit code {trial.ending.code}"]), Review([])

    summary = json.loads((folder / "summary.json").read_text(encoding="utf-8"))
    review = review_report(Evidence(case, trial.log), summary, trial.ending.output)
    false = [judgment for judgment in review.judgments if judgment.truth is not None]
    lines = [description]
    for judgment in false:
        lines += [f"false ({judgment.kind}): {judgment.sentence}", f"  truth: {judgment.truth}"]

    if any(judgment.kind in STRICT_KINDS for judgment in false):
        return CaseResult(lines), review
    if false:
        # Only the rate of these sentences is limited, and the campaign deletes the folder of a case without problems.
        copy = shutil.copytree(folder, case_folder(seed), dirs_exist_ok=True)
        print("\n  ".join([f"case {seed}", *lines, f"files: {copy}"]), flush=True)
    return CaseResult(), review
