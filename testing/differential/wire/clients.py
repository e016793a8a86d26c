"""Runs a case with one tool, and records what the server saw."""

import json
import os
import time
from collections import Counter
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from ..processes import Command, start_in
from .capture import capture
from .case import ArrivalRate, Case
from .connections import Connection, Request, add_logged_requests, reconstruct
from .servers import Target
from .sources import write_locustfile, write_script, write_yaml, yaml_thresholds

LIMIT_SECONDS = 120
SUMMARY = "summary.json"


class Client(Enum):
    K6 = "k6"
    SCRIPT = "hyperscale k6 run"
    YAML = "hyperscale run"
    URL = "hyperscale run URL"
    LOCUST = "locust"
    LOCUSTFILE = "hyperscale locust"

    @property
    def reference(self) -> "Client":
        return Client.LOCUST if self in (Client.LOCUST, Client.LOCUSTFILE) else Client.K6

    @property
    def is_native(self) -> bool:
        """Whether Hyperscale follows its own rules, instead of imitating the reference."""
        return self in (Client.YAML, Client.URL)


@dataclass(frozen=True)
class Programs:
    hyperscale: str
    k6: str
    python: str  # It has Locust.


@dataclass(frozen=True)
class Run:
    client: Client
    exit_code: int | None
    # All connections, including those that carried no request.
    connections: list[Connection]
    # The number of connections according to the tool's own summary.
    reported_connections: int | None = None

    @property
    def used_connections(self) -> list[Connection]:
        return [connection for connection in self.connections if connection.requests]

    @property
    def requests(self) -> list[Request]:
        return [request for connection in self.connections for request in connection.requests]

    @property
    def iterations_by_vu(self) -> Counter[int]:
        labels = [request.label for request in self.requests]
        return Counter(label.vu for label in labels if label.step == 0 and label.part == 0)


def run_client(programs: Programs, client: Client, case: Case, target: Target, folder: Path) -> Run:
    command = prepare_command(programs, client, case, target.url, folder)
    with capture(target.endpoint) as packets:
        ending = start_in(folder, command, {"HYPERSCALE_PYTHON": programs.python}).wait(LIMIT_SECONDS)
        # The server needs a moment to answer the last closes, and to log the requests that they have ended.
        time.sleep(0.3)
    (folder / "output.txt").write_text(ending.output)
    if client is Client.SCRIPT:
        export_summary(programs, folder)

    connections = reconstruct(packets)
    if target.access_log:
        add_logged_requests(connections, target.access_log.read_text())
    timeline = [connection.describe(connections[0].opened) for connection in connections]
    (folder / "connections.txt").write_text("\n".join(timeline) + "\n")

    return Run(client, ending.code, connections, read_reported_connections(folder))


def prepare_command(programs: Programs, client: Client, case: Case, url: str, folder: Path) -> Command:
    """Writes the test into the folder, and returns the command that runs it."""
    cores = ["--cores", str(min(case.cores, len(os.sched_getaffinity(0))))]
    summary = ["--out", f"json={SUMMARY}"]
    # Without `--force`, the server would also see the connection of the check before the test.
    native_flags = ["--quiet", "--force", *cores, *summary]

    if client is Client.K6:
        (folder / "script.js").write_text(write_script(case, url))
        return [programs.k6, "run", "--quiet", "--address=", "script.js"]
    if client is Client.SCRIPT:
        (folder / "script.js").write_text(write_script(case, url))
        return [programs.hyperscale, "k6", "run", "--quiet", *cores, "script.js"]
    if client is Client.YAML:
        (folder / "test.yaml").write_text(write_yaml(case, url))
        return [programs.hyperscale, "run", "test.yaml", *native_flags]
    if client is Client.URL:
        assert isinstance(case.load, ArrivalRate)
        load = [f"--rate={case.load.rate}/s", f"--duration={case.load.seconds}s"]
        thresholds = [f"--threshold={threshold}" for threshold in yaml_thresholds(case)]
        return [programs.hyperscale, "run", f"{url}/ok", *load, *thresholds, *native_flags]

    (folder / "locustfile.py").write_text(write_locustfile(case, url))
    flags = ["--headless", "--only-summary", f"--users={case.load.vus}", f"--spawn-rate={case.load.vus}"]
    if client is Client.LOCUST:
        return [programs.python, "-m", "locust", *flags]
    return [programs.hyperscale, "locust", *flags, *summary]


def export_summary(programs: Programs, folder: Path) -> None:
    """In `hyperscale k6`, `--out json` writes k6's samples, so the summary must come from the history."""
    history = start_in(folder, [programs.hyperscale, "history", "--output=json"]).wait(LIMIT_SECONDS)
    for row in json.loads(history.stdout or "[]"):
        start_in(folder, [programs.hyperscale, "results", row["job"], f"--out=json={SUMMARY}"]).wait(LIMIT_SECONDS)


def read_reported_connections(folder: Path) -> int | None:
    if not (folder / SUMMARY).exists():
        return None
    opened = json.loads((folder / SUMMARY).read_text()).get("connections", {}).get("opened")
    return opened if isinstance(opened, int) else None
