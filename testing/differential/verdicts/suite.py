"""Runs generated tests against targets that misbehave, and compares each verdict with the target's log."""

import argparse
import json
import multiprocessing
import os
import pprint
import shlex
import shutil
import socket
import struct
import sys
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from ..campaign import Campaign, CaseResult, case_folder
from ..options import REPOSITORY, add_at_once, add_cases, add_hyperscale, add_program
from ..processes import start_in
from ..recording import Behavior, Connection, RecordingServer, Request, Response
from .case import Case
from .generator import generate
from .journeys.case import JourneyCase
from .journeys.generator import generate_journey
from .journeys.languages import WrittenTest, write_test
from .journeys.log import Entry
from .journeys.rules import compare_journey
from .journeys.target import Shop
from .rules import compare
from .tally import PASSED, ROWS
from .target import Target, Try

# Seconds after which a run counts as hanging.
RUN_LIMIT = 90
TICK = 0.02
# Seconds between the first starts, so that the processes do not all load at once.
STAGGER = 0.1
# At most one in this number of healthy cases may fail to pass.
HEALTHY_CASES_PER_MISS = 100
# Linux's `struct tcp_info` up to `tcpi_last_data_recv`, the milliseconds since data last arrived.
TCP_INFO = struct.Struct("52xI")


class Stalls:
    """Measures how late the threads of this process run, because the times in the log are off by as much."""

    def __init__(self) -> None:
        self.longest = 0.0
        self.is_done = threading.Event()
        self.watcher = threading.Thread(target=self.watch)

    def __enter__(self) -> "Stalls":
        self.watcher.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_done.set()
        self.watcher.join()

    def watch(self) -> None:
        before = time.monotonic()
        while not self.is_done.is_set():
            time.sleep(TICK)
            now = time.monotonic()
            self.longest = max(self.longest, now - before - TICK)
            before = now

    def watching(self, behavior: Behavior) -> Behavior:
        """Also measures how long requests wait in the kernel, as they do when connections are accepted slowly."""

        def respond(request: Request, connection: Connection) -> Response | None:
            if sys.platform == "linux":
                info = connection.stream.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
                self.longest = max(self.longest, TCP_INFO.unpack(info)[0] / 1000)
            return behavior(request, connection)

        return respond


def examine(options: argparse.Namespace, seed: int, folder: Path) -> CaseResult:
    kind = options.kind or ("thresholds" if seed % 4 == 3 else "journeys")
    case = generate(seed) if kind == "thresholds" else generate_journey(seed)
    if isinstance(case, Case):
        found = examine_thresholds(options, case, folder)
    else:
        found = examine_journey(options, case, folder)
    found.counts[f"unclear {kind}"] = found.counts["unclear"]

    if found.problems:
        found.problems.insert(0, str(case))
    elif found.counts["healthy not passed"]:
        # The campaign deletes the folder of a case without problems.
        copy = shutil.copytree(folder, case_folder(seed), dirs_exist_ok=True)
        print(f"case {seed}\n  {case}\n  did not pass, which its log allows\n  files: {copy}", flush=True)
    return found


def examine_thresholds(options: argparse.Namespace, case: Case, folder: Path) -> CaseResult:
    target = Target(case)
    with Stalls() as stalls, RecordingServer(stalls.watching(target.respond)) as server:
        test = WrittenTest("test.yaml", json.dumps(case.written(server.port), indent=2), [])
        code = run_test(options, test, server, folder)

    save_case(case, target.log, stalls.longest, folder)
    return compare(case, target.log, stalls.longest, code, folder)


def examine_journey(options: argparse.Namespace, case: JourneyCase, folder: Path) -> CaseResult:
    shop = Shop(case)
    with Stalls() as stalls, RecordingServer(stalls.watching(shop.respond)) as server:
        code = run_test(options, write_test(case.journey, server.url), server, folder)

    save_case(case, shop.log.entries, stalls.longest, folder)
    return compare_journey(case, shop.log.entries, stalls.longest, code, folder)


def run_test(options: argparse.Namespace, test: WrittenTest, server: RecordingServer, folder: Path) -> int | None:
    """Returns the exit code."""
    (folder / test.file_name).write_text(test.text)
    outputs = ["--out", "json=summary.json", "--out", "junit=junit.xml"]
    command = [options.hyperscale, "run", test.file_name, *outputs, *test.flags]

    ending = start_in(folder, command, {"HYPERSCALE_PYTHON": options.python}).wait(RUN_LIMIT)
    transcript = f"{shlex.join(command)}\n{ending.output}\nexit code: {ending.code}\n"
    (folder / "output.txt").write_text(transcript, encoding="utf-8")

    # The last tries end when the target notices that their connections are closed.
    server.wait_until_idle()
    return ending.code


def save_case(case: Case | JourneyCase, log: Sequence[Try | Entry], stall: float, folder: Path) -> None:
    (folder / "case.txt").write_text(f"{case}\n{pprint.pformat(case, width=120)}\nlongest stall: {stall:.3f} s\n")
    (folder / "log.jsonl").write_text("".join(json.dumps(vars(attempt)) + "\n" for attempt in log))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_cases(parser, "0..100")
    add_at_once(parser, 8)
    description = "The kind of all cases. Default: thresholds for every fourth seed, and journeys for the others"
    parser.add_argument("--kind", choices=["journeys", "thresholds"], help=description)


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()

    # Targets in one process would wait seconds for Python's global lock on a busy machine. Each process also gets its
    # own session, as each Hyperscale does, because Linux divides CPU time among sessions first.
    with multiprocessing.get_context("fork").Pool(options.at_once, initializer=os.setsid) as processes:

        def examine_in_process(seed: int, folder: Path) -> CaseResult:
            return processes.apply_async(examine, (options, seed, folder)).get(2 * RUN_LIMIT)

        campaign.run(options.cases, examine_in_process, options.at_once, STAGGER)

    healthy = campaign.counts["healthy"]
    not_passed = campaign.counts["healthy not passed"]
    if healthy >= HEALTHY_CASES_PER_MISS:
        campaign.require(not_passed * HEALTHY_CASES_PER_MISS <= healthy, "over 1% of the healthy cases did not pass")
    has_passed = campaign.finish(ROWS)

    print(f"wrong passes: {campaign.counts[f'fails {PASSED}']} of {campaign.counts['fails']}")
    print(f"healthy cases that did not pass: {not_passed} of {healthy} ({not_passed / max(1, healthy):.1%})")

    # The processes of the pool have ended, so the times of the children include all cases.
    times = os.times()
    cpu_time = times.user + times.system + times.children_user + times.children_system
    print(f"CPU time per case, including the target: {cpu_time / len(options.cases):.2f} s")
    return has_passed
