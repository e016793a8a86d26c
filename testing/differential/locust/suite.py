"""Runs generated locustfiles with Locust and with Hyperscale against the same servers, and compares them.

These must be equal: each user's requests byte for byte, the server that receives each and its source address, what the
file sees of responses and events, Locust's statistics and failures, and the exit code. Hyperscale's
own result must agree with the events.

`--control` and `--commands` select other kinds of cases, which the modules with those names describe.
"""

from __future__ import annotations

import argparse
import csv
import difflib
import json
import re
import shlex
import shutil
import ssl
from collections import Counter, defaultdict
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from ..campaign import Campaign, CaseResult
from ..intended import IntendedDifferences
from ..options import REPOSITORY, add_at_once, add_cases, add_hyperscale, add_program
from ..processes import CannotCompare, output_of, start_in
from ..recording import RecordingServer, Request, closed_port
from . import commands, control
from .generator import Case, Generator
from .target import respond
from .tools import FIXTURES, LOCUST, Tool, master_flags

# What differs between any two runs: IDs of users, boundaries of forms, and addresses of objects.
RANDOM = re.compile(r"(?<=user-)\w{32}|(?<=--)[0-9a-f]{32}|(?<=boundary=)\w{32}|(?<= at 0x)[0-9a-f.]+")
LIMIT_SECONDS = 60
MOST_LINES_SHOWN = 9


@dataclass
class Run:
    observations: list[str]
    notes: list[Any]  # What `tests/probe.py` has written: the user, the kind of note, and its details.
    request_count: int


def by_user(entries: list[tuple[str, str]]) -> list[str]:
    """Users run in any order, but each has its own."""
    users = defaultdict(list)
    for user, text in entries:
        users[user].append(RANDOM.sub("", text))
    return [line for lines in sorted(users.values()) for line in ("-- a user or process", *lines)]


def describe_request(request: Request) -> str:
    scheme = "https" if request.is_tls else "http"
    return f"{request.client.host} to {scheme}://{request.server.host}:{request.server.port}: {request.raw!r}"


def observe(command: list[str], case: Case, folder: Path, server: RecordingServer) -> Run:
    folder.mkdir()
    for module in ("probe.py", "customize.py"):
        shutil.copy(FIXTURES / module, folder)
    for name, text in {**case.files, "notes.jsonl": ""}.items():
        (folder / name).write_text(text, encoding="utf-8")

    ending = start_in(folder, command, {**case.variables, "HOME": str(folder)}).wait(LIMIT_SECONDS)
    (folder / "output.txt").write_text(f"{case.variables} {shlex.join(command)}\n{ending.output}", encoding="utf-8")
    server.wait_until_idle()
    requests = [describe_request(request) for request in server.take()]
    notes = [json.loads(line) for line in (folder / "notes.jsonl").read_text().splitlines()]

    # A line about a broken run names its tool, so that two broken runs are not equal.
    seen = [f"{folder.name} did not end" if ending.code is None else f"exit code {ending.code}"]
    seen += by_user([("".join(re.findall(r"user-\w{32}", request)), request) for request in requests])
    seen += by_user([(note[0], json.dumps(note[1:])) for note in notes])
    for name in ("stats", "failures"):
        path = folder / f"out_{name}.csv"
        rows = csv.reader(path.read_text().splitlines()) if path.exists() else [[f"{folder.name} has no {name}"]]
        seen += sorted(RANDOM.sub("", ",".join(row[:4])) for row in rows)
    return Run(seen, notes, len(requests))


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


def add_listeners(server: RecordingServer, folder: Path) -> dict[str, str]:
    """Opens the other addresses that a locustfile can use, and returns the variables that name them."""
    certificate = folder / "server.pem"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=target"
    command += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    certificate.write_text(output_of(*command.split()))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate)

    server.listen("127.0.0.3", server.port)  # The substitute in `tests/customize.py`.
    return {
        "MAIN_PORT": str(server.port),
        "OTHER": f"http://127.0.0.1:{server.listen().port}",
        "PROXY": f"http://127.0.0.1:{server.listen().port}",
        "SECURE": f"https://127.0.0.1:{server.listen(tls=tls).port}",
        "AUTHORITY": str(certificate),
    }


def examine(options: argparse.Namespace, table: IntendedDifferences, seed: int, folder: Path) -> CaseResult:
    case = Generator(seed).case(customizes=options.connections)

    with RecordingServer(respond) as server, closed_port() as closed:
        case.variables.update(add_listeners(server, folder))
        case.variables.update(CLOSED=f"http://127.0.0.1:{closed}", HYPERSCALE_PYTHON=options.python)
        arguments = [*case.arguments, "--host", server.url, "--csv", "out"]

        locust = [options.python, "-c", LOCUST, *master_flags(closed), *arguments]
        reference = observe(locust, case, folder / "locust", server)

        hyperscale = [options.hyperscale, "locust", "--out=json=result.json", *arguments]
        ours = observe(hyperscale, case, folder / "hyperscale", server)

    expected = [table.rewritten("observation", line) for line in reference.observations]
    problems = list(difflib.unified_diff(expected, ours.observations, "locust", "hyperscale", n=0, lineterm=""))
    problems += check_result(folder / "hyperscale/result.json", ours.notes)
    shown = [line[: options.width] for line in problems[:MOST_LINES_SHOWN]]
    return CaseResult(shown, Counter(requests=ours.request_count))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_cases(parser, "0..100")
    add_at_once(parser, 3)
    parser.add_argument("--width", type=int, default=400, metavar="N", help="Characters to show of a differing line")
    parser.add_argument("--self-check", action="store_true", help="Run Locust in place of Hyperscale")

    kinds = parser.add_mutually_exclusive_group()
    kinds.add_argument("--connections", action="store_true", help="Let the files customize their connections")
    kinds.add_argument("--control", action="store_true", help="Generate shapes, several processes, and listeners")
    kinds.add_argument(
        "--commands", nargs="*", choices=commands.CASES, help="Check the web UI, --master, and --worker. Default: all"
    )


def run(options: argparse.Namespace) -> bool:
    table = IntendedDifferences("locust")
    campaign = Campaign()
    tool = Tool(options.python, None if options.self_check else options.hyperscale)

    if options.commands is not None:
        campaign.run(options.commands or list(commands.CASES), partial(commands.examine, tool), options.at_once)
    elif options.control:
        campaign.run(options.cases, partial(control.examine, tool, table, options.width), options.at_once)
    elif options.self_check:
        raise CannotCompare("--self-check needs --control or --commands")
    else:
        campaign.run(options.cases, partial(examine, options, table), options.at_once)

    campaign.require(campaign.counts["requests"] > 0, "no case has sent a request")
    table.report()
    return campaign.finish()
