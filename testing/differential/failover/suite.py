"""Kills or drains a node during generated jobs, and compares each report with the target's log."""

import argparse
import os
import pprint
import shlex
import sys
from collections import Counter
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..nodes import Nodes
from ..options import REPOSITORY, add_at_once, add_cases, add_hyperscale, add_program
from ..processes import CannotCompare
from .case import Case, generate
from .gaps import compare_gaps
from .rules import account_problems, ending_problems, identity_problems, recovery_problems
from .trial import Trial, TrialFailed

STAGGER_SECONDS = 2


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_cases(parser, "0..200")
    add_at_once(parser, 4)


def run(options: argparse.Namespace) -> bool:
    if sys.platform != "linux":
        raise CannotCompare("this suite needs Linux, to find the worker that sent a request")
    gap_errors: dict[int, float] = {}

    def examine_seed(seed: int, folder: Path) -> CaseResult:
        case = generate(seed)
        result = examine(options, case, folder, gap_errors)
        result.counts.update(case.dimensions())

        if result.problems:
            programs = [f"--hyperscale={options.hyperscale}", f"--python={options.python}"]
            replay = shlex.join([sys.argv[0], "failover", f"--cases={seed}", *programs])
            result.problems = ["; ".join(case.dimensions()), *result.problems, f"replay: {replay}"]
        return result

    campaign = Campaign()
    campaign.run(options.cases, examine_seed, options.at_once, STAGGER_SECONDS)
    has_passed = campaign.finish()

    if gap_errors:
        worst_seed = max(gap_errors, key=lambda seed: gap_errors[seed])
        print(f"largest error of a gap's start or length: {gap_errors[worst_seed]:.2f} s, in case {worst_seed}")
    times = os.times()
    cpu_time = times.user + times.system + times.children_user + times.children_system
    print(f"CPU time per case, including the target and the cluster: {cpu_time / len(options.cases):.2f} s")
    return has_passed


def examine(options: argparse.Namespace, case: Case, folder: Path, gap_errors: dict[int, float]) -> CaseResult:
    """If the job has gaps, this adds their largest error to `gap_errors`."""
    (folder / "case.txt").write_text(pprint.pformat(case, width=120))
    try:
        with Nodes(case.topology, options.hyperscale, options.python, folder) as nodes:
            nodes.start()
            seen = Trial(case, nodes).run()
    except TimeoutError as error:
        last_error = f" (last error: {error.__cause__!r})" if error.__cause__ else ""
        return CaseResult([f"{error}{last_error}"], Counter(["problems: hangs"]))
    except TrialFailed as error:
        return CaseResult([str(error)], Counter(["problems: failures"]))

    gaps = compare_gaps(case, seen)
    if gaps.errors:
        gap_errors[case.seed] = max(gaps.errors)
    problems_by_subject = {
        "ending": ending_problems(case, seen),
        "recovery": recovery_problems(case, seen),
        "account": account_problems(case, seen),
        "identity": identity_problems(case, seen),
        "gaps": gaps.problems,
    }

    result = CaseResult(counts=Counter({"total: requests": len(seen.log), "total: gaps": len(gaps.errors)}))
    for subject, problems in problems_by_subject.items():
        for problem in problems:
            result.add_problem(f"problems: {subject}", problem)
    return result
