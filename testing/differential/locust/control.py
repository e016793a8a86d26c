"""Compares generated locustfiles that control their own load, in one process or several.

These must be equal: the requests and the users that start and stop in each step, the side effects and their order, each
process's events with the statistics that its listeners see, and the exit code. Hyperscale's history must have as many
requests as the target. Times are not compared, and neither is the choice of the worker that runs a user.
"""

from __future__ import annotations

import difflib
import json
import shutil
import signal
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

from ..campaign import CaseResult
from ..intended import IntendedDifferences
from ..recording import Connection, RecordingServer, Request, Response
from .control_cases import AWAITS_INTERRUPT, ControlGenerator
from .tools import FIXTURES, LIMIT_SECONDS, Tool, wait_for_output

MOST_LINES_SHOWN = 14


@dataclass
class ControlRun:
    features: list[str]
    observations: list[str]
    request_count: int  # Without side effects.
    is_complete: bool


class Target:
    """Numbers its tenants, so that the users' requests show which import of the file they belong to."""

    def __init__(self) -> None:
        self.tenants = 0

    def respond(self, request: Request, _connection: Connection) -> Response:
        if request.target == "/effect/tenant":
            self.tenants += 1
        return Response(500 if "/fail" in request.target else 200, body=str(self.tenants).encode())


def examine(tool: Tool, table: IntendedDifferences, width: int, seed: int, folder: Path) -> CaseResult:
    reference = observe(Tool(tool.python), table, seed, folder / "locust")
    if not reference.is_complete:
        return CaseResult(["Locust itself did not complete the case"])
    ours = observe(tool, table, seed, folder / "hyperscale")

    lines = difflib.unified_diff(reference.observations, ours.observations, "locust", "hyperscale", n=0, lineterm="")
    problems = [line[:width] for line in lines if not line.startswith("@@")][:MOST_LINES_SHOWN]
    if not ours.is_complete:
        problems.append("the test did not complete: see output.txt and waiting.txt")
    elif tool.hyperscale:
        jobs = tool.requests_by_job(folder / "hyperscale")
        if sum(jobs) != ours.request_count:
            problems.append(f"the jobs in the history have {jobs} requests, but the target has {ours.request_count}")

    if problems:
        problems.append(f"features: {', '.join(ours.features)}")
    return CaseResult(problems, Counter(set(ours.features)) + Counter(requests=ours.request_count))


def observe(tool: Tool, table: IntendedDifferences, seed: int, folder: Path) -> ControlRun:
    folder.mkdir()
    shutil.copy(FIXTURES / "steps.py", folder)
    (folder / "folder.txt").write_text(str(folder))
    (folder / "notes.jsonl").touch()

    with RecordingServer(Target().respond) as server:
        case = ControlGenerator(seed).generate(server.url)
        if not tool.hyperscale:
            case.source = table.rewritten("locustfile", case.source)
        (folder / "locustfile.py").write_text(case.source)
        with tool.running(folder, *case.arguments) as process:
            if AWAITS_INTERRUPT in case.source:
                wait_for_output(process, folder, AWAITS_INTERRUPT)
                process.child.send_signal(signal.SIGINT)
            code = process.wait(LIMIT_SECONDS).code
        server.wait_until_idle()
        requests = server.take()

    notes = (folder / "notes.jsonl").read_text()
    observations = [f"exit code {code}", *describe_requests(requests), *describe_notes(notes)]
    (folder / "observations.txt").write_text("\n".join(observations))
    request_count = sum(not is_side_effect(request) for request in requests)
    return ControlRun(case.features, observations, request_count, is_complete=code is not None and '"end"' in notes)


def is_side_effect(request: Request) -> bool:
    return request.target.startswith("/effect/")


def describe_requests(requests: list[Request]) -> list[str]:
    """Side effects keep their order. The requests between two side effects are concurrent, so they are counted."""
    lines: list[str] = []
    concurrent: list[str] = []
    for request in requests:
        line = f"{request.method} {request.target}"
        if is_side_effect(request):
            lines += [*counted(concurrent), line]
            concurrent.clear()
        else:
            concurrent.append(line)
    return lines + counted(concurrent)


def describe_notes(notes: str) -> list[str]:
    """Counts the users' notes in each step, and then lists the events of each process in their order."""
    lines: list[str] = []
    concurrent: list[str] = []
    events: defaultdict[int, list[str]] = defaultdict(list)
    for note in notes.splitlines():
        process, kind, *details = json.loads(note)
        line = " ".join(map(str, [kind, *details]))
        if kind == "event":
            events[process].append(line)
        elif kind == "user":
            concurrent.append(line)
        else:
            lines += [*counted(concurrent), line]
            concurrent.clear()

    return lines + counted(concurrent) + [line for sequence in sorted(events.values()) for line in sequence]


def counted(lines: list[str]) -> list[str]:
    return [f"{line} ({count} times)" for line, count in sorted(Counter(lines).items())]
