#!/usr/bin/env python3
"""Measures how well a baseline of five runs gates a service that runs beside two busy loops.

Records 30 unchanged and 8 slowed runs into FOLDER, in at most six minutes, and then scores them with
`hyperscale compare`. Recording needs a Python with Flask, such as that of `.ci/install`.
The comparisons share their runs, so the percentages are less precise than their number suggests.
"""

import argparse
import hashlib
import json
import logging
import multiprocessing
import os
import random
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

RUNS = {"unchanged": 30, "list": 4, "order": 4}
BASELINE_RUNS = 5
BASELINES_PER_RUN = 20
RECORDING_SECONDS = 360
RUN_TIMEOUT_SECONDS = 20
SLOWDOWN = 0.5
TEST = """\
name: shop
target: http://127.0.0.1:{port}
workflows:
  main:
    load:
      rate: 15/s
      duration: 7s
    steps:
      - name: list
        get: /list?delay={list}
      - name: order
        post: /order?delay={order}
"""
LISTING = """
WITH RECURSIVE items(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM items WHERE id < 5000)
SELECT id % 50, count(*) FROM items GROUP BY 1
"""


def serve(listener: socket.socket) -> None:
    """Serves a database query, and an order that hashes a password and waits as if for a payment."""
    from flask import Flask, request
    from werkzeug.serving import make_server

    def list_items() -> str:
        time.sleep(float(request.args["delay"]))
        with closing(sqlite3.connect(":memory:")) as database:
            return json.dumps(database.execute(LISTING).fetchall())

    def order() -> str:
        time.sleep(0.03 + float(request.args["delay"]))
        return hashlib.pbkdf2_hmac("sha256", b"password", b"salt", 20_000).hex()

    app = Flask("shop")
    app.add_url_rule("/list", view_func=list_items)
    app.add_url_rule("/order", view_func=order, methods=["POST"])
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    make_server("127.0.0.1", 0, app, threaded=True, fd=listener.fileno()).serve_forever()


def spin() -> None:
    """Keeps a core busy. The deadline ends the loop even if its parent is killed."""
    deadline = time.monotonic() + RECORDING_SECONDS
    while time.monotonic() < deadline:
        pass


@contextmanager
def background(work: Callable[[], None]) -> Iterator[None]:
    process = multiprocessing.get_context("fork").Process(target=work)
    process.start()
    try:
        yield
    finally:
        process.kill()
        process.join()


def usual_seconds(folder: Path, name: str) -> float:
    """Returns a step's median latency in the unchanged runs so far."""
    steps = [step for path in folder.glob("unchanged-*.json") for step in json.loads(path.read_text())["steps"]]
    medians = sorted(float(step["latency_us"]["p50"]) for step in steps if step["name"] == f"main/{name}")
    return medians[len(medians) // 2] / 1e6


def record_run(binary: Path, test: str, output: Path) -> None:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "shop.yaml").write_text(test)
        ended = subprocess.run(
            [str(binary), "run", "shop.yaml", "--quiet", "--out", f"json={output}"],
            cwd=directory,
            env={**os.environ, "XDG_STATE_HOME": directory},
            capture_output=True,
            text=True,
            timeout=RUN_TIMEOUT_SECONDS,
            check=False,
        )

    # An inconclusive run stays in the sample, because it would fail a build too.
    if ended.returncode not in (0, 115):
        sys.exit(f"the run has failed:\n{ended.stdout}{ended.stderr}")
    print(f"{output.name}: exit code {ended.returncode}", flush=True)


def record(binary: Path, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    if any(folder.glob("*.json")):
        sys.exit(f"{folder} already has runs; add --score-only, or name another folder")

    # The first runs are unchanged, because they set the delay. The others are mixed, so that drift affects all kinds.
    kinds = list(Counter(RUNS).elements())
    later = kinds[BASELINE_RUNS:]
    random.Random(1).shuffle(later)
    last_start = time.monotonic() + RECORDING_SECONDS - RUN_TIMEOUT_SECONDS

    listener = socket.create_server(("127.0.0.1", 0))
    port = listener.getsockname()[1]
    with background(lambda: serve(listener)), background(spin), background(spin):
        listener.close()
        with socket.create_connection(("127.0.0.1", port), timeout=RUN_TIMEOUT_SECONDS) as probe:
            probe.sendall(b"GET /list?delay=0 HTTP/1.0\r\n\r\n")
            probe.recv(4096)

        for index, kind in enumerate(kinds[:BASELINE_RUNS] + later):
            if time.monotonic() > last_start:
                print(f"the time is up after {index} runs")
                break
            delays = {"list": 0.0, "order": 0.0}
            if kind in delays:
                delays[kind] = SLOWDOWN * usual_seconds(folder, kind)
            record_run(binary, TEST.format(port=port, **delays), folder / f"{kind}-{index:02}.json")


def score(command: list[str], folder: Path, kind: str) -> dict[str, float]:
    """Compares each run of a kind with random baselines, and returns the fraction of each outcome."""
    unchanged = sorted(folder.glob("unchanged-*.json"))
    runs = sorted(folder.glob(f"{kind}-*.json"))
    if not runs or len(unchanged) <= BASELINE_RUNS:
        sys.exit(f"{folder} has too few runs")

    names = {0: "passed", 99: "worse", 115: "inconclusive"}
    expected = 0 if kind == "unchanged" else 99
    generator = random.Random(2)
    codes: Counter[int] = Counter()
    examples: dict[str, str] = {}
    for run in runs:
        others = [str(path) for path in unchanged if path != run]
        for _ in range(BASELINES_PER_RUN):
            files = [*generator.sample(others, BASELINE_RUNS), str(run)]
            ended = subprocess.run(command + files, capture_output=True, text=True, check=False)
            if ended.returncode not in names:
                sys.exit(f"the comparison has failed:\n{ended.stderr}")
            codes[ended.returncode] += 1
            if ended.returncode != expected:
                examples[run.name] = ended.stdout.splitlines()[0]

    fractions = {name: codes[code] / codes.total() for code, name in names.items()}
    outcomes = ", ".join(f"{fraction:.1%} {name}" for name, fraction in fractions.items())
    print(f"{kind}: {len(runs)} runs, {codes.total()} comparisons: {outcomes}")
    for name, headline in examples.items():
        print(f"  {name}: {headline}")
    return fractions


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--score-only", action="store_true", help="score the runs that the folder already has")
    parser.add_argument("--tolerance", help="pass this tolerance to each comparison")
    args = parser.parse_args()

    if not args.score_only:
        record(args.binary.resolve(), args.folder.resolve())

    command = [str(args.binary.resolve()), "compare", "--check"]
    if args.tolerance:
        command += ["--tolerance", args.tolerance]
    unchanged, *slowed = (score(command, args.folder, kind) for kind in RUNS)
    if unchanged["passed"] < 0.9 or unchanged["worse"] > 0.02 or any(step["worse"] < 0.9 for step in slowed):
        sys.exit("a goal is missed: 90% of unchanged runs pass, at most 2% are worse, and 90% of slowed runs are worse")


if __name__ == "__main__":
    main()
