"""Runs generated tests against targets that misbehave, and compares each verdict with the target's log."""

import argparse
import json
import pprint
import threading
import time
from dataclasses import asdict
from functools import partial
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import add_at_once, add_cases, add_hyperscale
from ..processes import start_in
from ..recording import RecordingServer
from .generator import generate
from .rules import ROWS, compare
from .target import Target

# Seconds after which a run counts as hanging.
RUN_LIMIT = 90
TICK = 0.02
# Seconds between the first starts, so that the processes do not all load at once.
STAGGER = 0.25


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


def examine(options: argparse.Namespace, seed: int, folder: Path) -> CaseResult:
    case = generate(seed)
    target = Target(case)
    command = [options.hyperscale, "run", "test.yaml", "--out", "json=summary.json", "--out", "junit=junit.xml"]

    with RecordingServer(target.respond) as server, Stalls() as stalls:
        (folder / "test.yaml").write_text(json.dumps(case.written(server.port), indent=2))
        ending = start_in(folder, command).wait(RUN_LIMIT)
        # The last tries end when the target notices that their connections are closed.
        server.wait_until_idle()

    (folder / "output.txt").write_text(ending.output, encoding="utf-8")
    (folder / "case.txt").write_text(f"{pprint.pformat(case, width=120)}\nlongest stall: {stalls.longest:.3f} s\n")
    (folder / "log.jsonl").write_text("".join(json.dumps(asdict(attempt)) + "\n" for attempt in target.log))
    return compare(case, target.log, stalls.longest, ending.code, folder)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_cases(parser, "0..100")
    add_at_once(parser, 8)


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()
    campaign.run(options.cases, partial(examine, options), options.at_once, STAGGER)
    return campaign.finish(ROWS)
