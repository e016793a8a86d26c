"""Runs generated tests against a target with mixed errors, and compares each errors table with the target's log."""

import argparse
import json
import os
import pprint
import shlex
import sys
import time
from contextlib import ExitStack, nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory

from ..campaign import Campaign, CaseResult, Pool
from ..cluster import Cluster, cluster
from ..options import REPOSITORY, add_at_once, add_cases, add_hyperscale, add_program
from ..processes import CannotCompare, start_in
from ..recording import RecordingServer
from ..reports import Json
from .case import WORKERS, Case, generate
from .languages import write_test
from .oracle import crowded_groups, expected_rows, logged_requests, may_hide_timeout
from .table import table_problems
from .target import Target
from .totals import totals_problems, warmup_problems, worker_problems

RUN_LIMIT_SECONDS = 120
STAGGER_SECONDS = 0.1
# If the log shows a stall as long as the timeout, the case runs with the next one. The summary has no say in that.
TIMEOUTS_MS = (1_000, 3_000, 8_000)
# A locustfile with failed requests exits with 99.
EXPECTED_EXIT_CODES = (0, 99)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_cases(parser, "0..300")
    add_at_once(parser, 8)


def run(options: argparse.Namespace) -> bool:
    cases = {seed: generate(seed) for seed in options.cases}
    # Half of the cases need a cluster, which runs one job at a time.
    cluster_count = min(sum(case.is_clustered for case in cases.values()), (options.at_once + 1) // 2)
    if cluster_count and sys.platform != "linux":
        raise CannotCompare("cases with odd seeds need Linux, to find the worker that sent a request")

    campaign = Campaign()
    with ExitStack() as stack:
        folders = [Path(stack.enter_context(TemporaryDirectory())) for _ in range(cluster_count)]
        clusters = Pool(
            stack.enter_context(cluster(options.hyperscale, folder, WORKERS, options.python)) for folder in folders
        )

        def examine_seed(seed: int, folder: Path) -> CaseResult:
            with clusters.borrow() if cases[seed].is_clustered else nullcontext() as nodes:
                return examine(options, cases[seed], nodes, folder)

        campaign.run(options.cases, examine_seed, options.at_once, STAGGER_SECONDS)

    campaign.require(campaign.counts["expected rows"] > 0, "no request has failed")
    has_passed = campaign.finish()

    times = os.times()
    cpu_time = times.user + times.system + times.children_user + times.children_system
    print(f"CPU time per case, including the target and the clusters: {cpu_time / len(cases):.2f} s")
    return has_passed


def examine(options: argparse.Namespace, case: Case, nodes: Cluster | None, folder: Path) -> CaseResult:
    (folder / "case.txt").write_text(pprint.pformat(case, width=120))

    for repeats, timeout_ms in enumerate(TIMEOUTS_MS):
        target = Target(case, nodes.worker_pids if nodes else {}, time.monotonic())
        code = run_test(options, target, nodes, timeout_ms, folder)
        if code not in EXPECTED_EXIT_CODES or not target.log:
            return CaseResult([f"Hyperscale exited with {code} after {len(target.log)} attempts"])

        if not (case.has_hangs and may_hide_timeout(target.log, timeout_ms)):
            result = compare(target, json.loads((folder / "summary.json").read_text()))
            result.counts["runs repeated after a stall"] = repeats
            return result

    return CaseResult([f"a VU stalled in each run, at last for over {TIMEOUTS_MS[-1]} ms"])


def run_test(
    options: argparse.Namespace, target: Target, nodes: Cluster | None, timeout_ms: int, folder: Path
) -> int | None:
    """Returns the exit code."""
    with RecordingServer(target.respond) as server:
        command = [options.hyperscale]
        command += ["submit", "--watch", f"--gate={nodes.gate}"] if nodes else ["run", "--cores=2"]
        command += [*write_test(target.case, server.url, timeout_ms, folder), "--quiet", "--out=json=summary.json"]
        if target.case.has_warmup:
            command.append("--warmup=1s")
        ending = start_in(folder, command, {"HYPERSCALE_PYTHON": options.python}).wait(RUN_LIMIT_SECONDS)

    (folder / "output.txt").write_text(f"{shlex.join(command)}\n{ending.output}", encoding="utf-8")
    lines = [json.dumps({**vars(attempt), "worker": target.worker_of_vu.get(attempt.vu)}) for attempt in target.log]
    (folder / "log.jsonl").write_text("\n".join(lines))
    return ending.code


def compare(target: Target, summary: Json) -> CaseResult:
    case = target.case
    requests = logged_requests(target.log, case.language)
    crowded = crowded_groups(requests)
    worker_of_vu = target.worker_of_vu if case.is_clustered else None
    problems_by_part = {
        "totals": totals_problems(summary, requests, len(target.log)),
        "errors": table_problems(summary.get("errors", []), requests, crowded),
        "workers": worker_problems(summary.get("workers", []), requests, worker_of_vu),
        "after_warmup": warmup_problems(summary),
    }

    result = CaseResult()
    for part, problems in problems_by_part.items():
        for problem in problems:
            result.add_problem(f"differences in `{part}`", f"{part}: {problem}")

    result.counts[f"cases in {case.language}, {'on three workers' if case.is_clustered else 'local'}"] = 1
    result.counts["cases that may overflow the table"] = int(bool(crowded))
    result.counts["cases with a warm-up"] = int(bool(summary.get("after_warmup")))
    result.counts["expected rows"] = len(expected_rows(requests))
    result.counts["retried attempts"] = len(target.log) - len(requests)
    result.counts.update(f"requests with the outcome {request.signature.outcome}" for request in requests)
    return result
