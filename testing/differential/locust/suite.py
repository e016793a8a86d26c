#!/usr/bin/env python3
"""Runs generated locustfiles with Locust and with Hyperscale against the same servers, and compares them.

Equal must be: each user's requests byte for byte, the server that receives each and its source address, what the
file sees of responses and events, Locust's statistics and failures, and the exit code. Hyperscale's
own result must agree with the events.
"""

from __future__ import annotations

import argparse
import csv
import difflib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from generator import Case, Generator  # noqa: E402
from server import Recorder  # noqa: E402

# What differs between any two runs: IDs of users, boundaries of forms, and addresses of objects.
RANDOM = re.compile(r"(?<=user-)\w{32}|(?<=--)[0-9a-f]{32}|(?<=boundary=)\w{32}|(?<= at 0x)[0-9a-f.]+")
# Locust, with a faster start and exit.
LOCUST = "import gc; gc.disable(); import locust.main; gc.freeze(); gc.enable(); locust.main.main()"
CASE_MAX_S = 60


def by_user(entries: list[tuple[str, str]]) -> list[str]:
    """Users run in any order, but each has its own."""
    users = defaultdict(list)
    for user, text in entries:
        users[user].append(RANDOM.sub("", text))
    return [line for lines in sorted(users.values()) for line in ("-- a user or process", *lines)]


def run(command: list[str], case: Case, folder: Path, requests: list[str]) -> tuple[list[str], list[Any]]:
    folder.mkdir(parents=True)
    for module in ("probe.py", "customize.py"):
        shutil.copy(Path(__file__).with_name("tests") / module, folder)
    for name, text in {**case.files, "notes.jsonl": ""}.items():
        (folder / name).write_text(text, encoding="utf-8")
    requests.clear()
    with open(folder / "output.txt", "w") as output:
        print(case.variables, *command, *case.arguments, file=output, flush=True)
        streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        variables = {**os.environ, **case.variables, "XDG_DATA_HOME": str(folder), "HOME": str(folder)}
        child = subprocess.Popen(
            [*command, *case.arguments], cwd=folder, env=variables, start_new_session=True, **streams
        )
        try:
            seen = [f"exit code {child.wait(CASE_MAX_S)}"]
        except subprocess.TimeoutExpired:
            os.killpg(child.pid, signal.SIGKILL)
            seen = [f"{folder.name} did not end: {child.wait()}"]
    notes = [json.loads(line) for line in (folder / "notes.jsonl").read_text().splitlines()]
    seen += by_user([("".join(re.findall(r"user-\w{32}", it)), repr(it)) for it in requests])
    seen += by_user([(note[0], json.dumps(note[1:])) for note in notes])
    for name in ("stats", "failures"):
        path = folder / f"out_{name}.csv"
        rows = csv.reader(path.read_text().splitlines()) if path.exists() else [[f"{folder.name} has no {name}"]]
        seen += sorted(RANDOM.sub("", ",".join(row[:4])) for row in rows)
    return seen, notes


def check_result(path: Path, notes: list[Any]) -> list[str]:
    """A call without an event counts too, so the events are exact only if each call has one."""
    if not path.exists():
        return ["Hyperscale wrote no result"]
    events = [note for note in notes if note[1] == "request"]
    expected = Counter(
        (f"{it[2]} {it[3]}"[:200], what) for it in events for what in ["requests"] + ["failed"] * bool(it[4])
    )
    counted: Counter[tuple[str, str]] = Counter()
    for step in json.loads(path.read_text())["steps"]:
        counted.update(
            {(step["name"].partition("/")[2], what): step["totals"][what] for what in ("requests", "failed")}
        )
    # A call that raises an exception may have been sent, too.
    kinds = Counter(note[1] for note in notes)
    more = sum(count for (_, what), count in (counted - expected).items() if what == "requests")
    is_exact = kinds["sent"] + kinds["raised"] == len(events)
    if expected - counted or (is_exact and counted - expected) or more > kinds["sent"] + kinds["raised"] - len(events):
        return [f"the result lacks {dict(expected - counted)}, and has {dict(counted - expected)} more than the events"]
    if len(events) + more < kinds["sent"]:
        return [f"the result has {len(events) + more} requests, but {kinds['sent']} were sent"]
    return []


def without_idle_process(case: Case) -> Case:
    """An intended difference: Hyperscale starts no more processes than users."""
    has_one = {"--expected=1", "--processes=2"} <= set(case.arguments)
    return replace(case, arguments=[*case.arguments, "--processes=1"]) if has_one else case


def judge(seed: int, options: argparse.Namespace, root: Path) -> tuple[int, list[str]]:
    case = Generator(seed).case(customizes=options.connections)
    folder = root / str(seed)
    locust = [options.python, "-c", LOCUST]

    requests: list[str] = []
    main = Recorder("main", requests)
    substitute = Recorder("substitute", requests, address=("127.0.0.3", main.server_address[1]))
    other = Recorder("other", requests)
    secure = Recorder("secure", requests, str(root / "server.pem"))
    proxy = Recorder("proxy", requests)
    case.variables.update(PROXY=proxy.url, MAIN_PORT=str(main.server_address[1]))

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        case.arguments += ["--host", main.url, "--csv", "out"]
        case.variables.update(OTHER=other.url, SECURE=secure.url, AUTHORITY=str(root / "server.pem"))
        case.variables.update(CLOSED=f"http://127.0.0.1:{closed.getsockname()[1]}", HYPERSCALE_PYTHON=options.python)
        # The port is taken on 127.0.0.1 only, and no other case has it.
        for flag in ("--master-bind", "--master"):
            locust += [f"{flag}-host=127.0.0.2", f"{flag}-port={closed.getsockname()[1]}"]
        theirs, _ = run(locust, without_idle_process(case), folder / "locust", requests)
        ours, notes = run(
            [options.hyperscale, "locust", "--out=json=result.json"], case, folder / "hyperscale", requests
        )
    for server in (main, substitute, other, secure, proxy):
        server.shutdown()
        server.server_close()
    theirs = [it.replace(r"one\r\n two", "one two") for it in theirs]  # Intended: a folded header is one line.
    problems = list(difflib.unified_diff(theirs, ours, "locust", "hyperscale", n=0, lineterm=""))
    problems += check_result(folder / "hyperscale/result.json", notes)
    if problems:
        print(
            f"case {seed} differs, see {folder}:", *(it[: options.width] for it in problems[:9]), sep="\n  ", flush=True
        )
    else:
        shutil.rmtree(folder)
    return len(requests), problems


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hyperscale", type=os.path.abspath, default="target/debug/hyperscale")
    parser.add_argument(
        "--python", type=os.path.abspath, default="target/tools/locust/bin/python", help="one with Locust"
    )
    parser.add_argument("--cases", default="0..100", help="seeds, such as 7,9 or 0..100")
    parser.add_argument("--connections", action="store_true", help="let the files customize their connections")
    parser.add_argument("--at-once", type=int, default=3)
    parser.add_argument("--width", type=int, default=400, help="of the lines that differ")
    options = parser.parse_args()
    first, is_range, end = options.cases.partition("..")
    seeds = range(int(first), int(end)) if is_range else [int(seed) for seed in first.split(",")]
    root = Path(tempfile.mkdtemp(prefix="locust-cases-"))
    words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=judge"
    words += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    (root / "server.pem").write_bytes(subprocess.run(words.split(), check=True, capture_output=True).stdout)
    with ThreadPoolExecutor(options.at_once) as pool:
        results = list(pool.map(lambda seed: judge(seed, options, root), seeds))
    differing, requests = [seed for seed, it in zip(seeds, results) if it[1]], sum(it[0] for it in results)
    print(
        f"{len(seeds) - len(differing)} of {len(seeds)} cases agree, with {requests} requests; differing: {differing}"
    )
    if not differing:
        shutil.rmtree(root)
    return int(bool(differing) or not requests)


if __name__ == "__main__":
    sys.exit(main())
