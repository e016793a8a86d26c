"""Pauses, scales, and disturbs generated jobs, and compares their figures about load and time with the target's log."""

import argparse
import pprint
import sys
from collections import Counter
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..nodes import Nodes
from ..options import add_at_once, add_cases, add_hyperscale
from ..processes import CannotCompare
from .case import Case, generate
from .rules import Comparison
from .trial import Trial, TrialFailed

STAGGER_SECONDS = 2


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_cases(parser, "0..300")
    add_at_once(parser, 6)


def run(options: argparse.Namespace) -> bool:
    if sys.platform != "linux":
        raise CannotCompare("this suite needs Linux, to find the worker that sent a request")

    def examine_seed(seed: int, folder: Path) -> CaseResult:
        case = generate(seed)
        result = examine(options.hyperscale, case, folder)
        result.counts.update(case.dimensions())
        if result.problems:
            result.problems.insert(0, "; ".join(case.dimensions()))
        return result

    campaign = Campaign()
    campaign.run(options.cases, examine_seed, options.at_once, STAGGER_SECONDS)
    return campaign.finish()


def examine(hyperscale: str, case: Case, folder: Path) -> CaseResult:
    (folder / "case.txt").write_text(pprint.pformat(case, width=120))
    try:
        with Nodes(case.topology, hyperscale, sys.executable, folder) as nodes:
            nodes.start()
            seen = Trial(case, nodes).run()
    except TimeoutError as error:
        last_error = f" (last error: {error.__cause__!r})" if error.__cause__ else ""
        return CaseResult([f"{error}{last_error}"], Counter(["problems: hangs"]))
    except TrialFailed as error:
        return CaseResult([str(error)], Counter(["problems: failures"]))

    result = CaseResult(counts=Counter({"total: requests": len(seen.log), "total: gaps": len(seen.summary["gaps"])}))
    for subject, problems in Comparison(case, seen).problems_by_subject().items():
        for problem in problems:
            result.add_problem(f"problems: {subject}", problem)
    return result
