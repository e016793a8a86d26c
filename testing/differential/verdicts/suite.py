#!/usr/bin/env -S python3 -B
"""Runs generated tests against targets that misbehave, and holds each verdict against the target's log.

Exit codes: 0 if all rules hold, 1 if one is violated, 2 for invalid usage.
"""

import argparse
import asyncio
import json
import os
import pprint
import shlex
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

from generator import generate
from rules import ROWS, Findings, compare
from server import Target

# Seconds after which a run counts as hanging.
RUN_LIMIT = 90
TICK = 0.02
# Seconds between the first starts, so that the processes do not all load at once.
STAGGER = 0.25


class Stalls:
    """Measures how late this process runs, because the times in the log are off by as much."""

    def __init__(self) -> None:
        self.longest = 0.0

    async def watch(self) -> None:
        while True:
            before = time.monotonic()
            await asyncio.sleep(TICK)
            self.longest = max(self.longest, time.monotonic() - before - TICK)


async def run_hyperscale(binary: Path, folder: Path) -> int:
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.upper().startswith("HYPERSCALE_") and not name.upper().endswith("_PROXY")
    }
    environment = {**inherited, "XDG_STATE_HOME": str(folder / "state"), "NO_COLOR": "1"}
    words = ["run", "test.yaml", "--out", "json=summary.json", "--out", "junit=junit.xml"]
    with (folder / "output.txt").open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            binary, *words, cwd=folder, env=environment, stdin=asyncio.subprocess.DEVNULL, stdout=output, stderr=output
        )
    limit = asyncio.get_running_loop().call_later(RUN_LIMIT, process.kill)
    try:
        return await process.wait()
    finally:
        limit.cancel()
        if process.returncode is None:
            process.kill()
            await process.wait()


async def run_case(binary: Path, seed: int, folder: Path) -> Findings:
    case = generate(seed)
    target, stalls = Target(case), Stalls()
    async with await target.listen() as server:
        test = case.written(server.sockets[0].getsockname()[1])
        (folder / "test.yaml").write_text(json.dumps(test, indent=2))
        watching = asyncio.create_task(stalls.watch())
        code = await run_hyperscale(binary, folder)
        # The last tries end when the target notices that their connections are closed.
        while target.connections:
            await asyncio.sleep(TICK)
        watching.cancel()
    (folder / "case.txt").write_text(f"{pprint.pformat(case, width=120)}\nlongest stall: {stalls.longest:.3f} s\n")
    (folder / "log.jsonl").write_text("".join(json.dumps(asdict(it)) + "\n" for it in target.log))
    return compare(case, target.log, stalls.longest, code, folder)


async def run_cases(binary: Path, seeds: Iterator[int], delay: float, counts: Counter[str]) -> None:
    await asyncio.sleep(delay)
    for seed in seeds:
        folder = Path(tempfile.mkdtemp(prefix=f"verdicts-{seed}-"))
        found = await run_case(binary, seed, folder)
        counts.update(found.counts)
        counts["cases"] += 1
        if not found.violations:
            shutil.rmtree(folder)
            continue
        counts["violated"] += 1
        replay = shlex.join([sys.argv[0], "--hyperscale", str(binary), "--cases", f"{seed}..{seed + 1}"])
        print(f"case {seed}", *found.violations, f"files: {folder}", f"replay: {replay}", sep="\n  ", flush=True)


async def run_all(binary: Path, cases: range, at_once: int) -> Counter[str]:
    counts: Counter[str] = Counter()
    seeds = iter(cases)
    lanes = range(min(at_once, len(cases)))
    await asyncio.gather(*(run_cases(binary, seeds, lane * STAGGER, counts) for lane in lanes))
    return counts


def seed_range(text: str) -> range:
    start, end = text.split("..")
    return range(int(start), int(end))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    ours = str(Path(__file__).resolve().parents[3] / "target/debug/hyperscale")
    parser.add_argument("--hyperscale", default=ours, metavar="PATH", help="Default: target/debug/hyperscale")
    parser.add_argument("--cases", type=seed_range, default="0..100", metavar="A..B", help="Seeds from A, without B")
    parser.add_argument("--at-once", type=int, default=8, metavar="N", help="Number of cases that run at a time")
    given = parser.parse_args()
    binary = shutil.which(given.hyperscale)
    if binary is None:
        parser.error(f"{given.hyperscale} is not a program")
    if not given.cases or given.at_once < 1:
        parser.error("--cases and --at-once must allow at least one case")

    counts = asyncio.run(run_all(Path(binary).resolve(), given.cases, given.at_once))
    for row, text in ROWS.items():
        print(f"{counts[row]:6}  {text}")
    return 1 if counts["violated"] else 0


if __name__ == "__main__":
    sys.exit(main())
