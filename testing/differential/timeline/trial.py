"""Submits the job of a case, and performs its actions."""

import csv
import json
import signal
import time
from dataclasses import dataclass
from random import Random

from ..nodes import Nodes
from ..processes import Process, start_in, until
from ..recording import RecordingServer
from ..reports import Json
from .case import WORKERS, Action, Case
from .target import LIFECYCLE, Entry, Target

# No step of a case takes this long, even if it includes all load.
HANG_SECONDS = 60
# Even half of the steady workflow, scaled down, sends more often than this.
SILENCE_SECONDS = 0.8
# Looking up the senders takes time from the target, and few connections are this brief.
LOOKUP_SECONDS = 0.4


class TrialFailed(Exception):
    """The case ended without a report that could be compared with the log."""


@dataclass(frozen=True)
class Performed:
    began_at: float
    ended_at: float


@dataclass(frozen=True)
class Observation:
    """What a trial has shown. Its times are on the clock of the log."""

    log: list[Entry]  # In the order of arrival.
    actions: dict[Action, Performed]
    victim: str | None  # The worker that was killed or drained.
    job_started_at: float
    summary: Json
    series: list[dict[str, str]]  # The rows of the `csv` output.

    def entries_of(self, workflow: str) -> list[Entry]:
        return [entry for entry in self.log if entry.workflow == workflow]


class Trial:
    def __init__(self, case: Case, nodes: Nodes) -> None:
        self.case = case
        self.nodes = nodes
        self.folder = nodes.folder
        self.target = Target(case)
        self.actions: dict[Action, Performed] = {}
        self.victim: str | None = None

    def run(self) -> Observation:
        with RecordingServer(self.target.respond) as server:
            (self.folder / "test.yaml").write_text(json.dumps(self.case.as_yaml(server.url), indent=1))
            outputs = ("--out=json=summary.json", "--out=csv=series.csv")
            client = self.start_client("submit", "test.yaml", f"--workers={WORKERS - 1}", "--watch", *outputs)
            try:
                self.observe_job(client)
            finally:
                self.save_logs(client)
        return self.read_report()

    def observe_job(self, client: Process) -> None:
        def has_exited() -> bool:
            return client.child.poll() is not None

        until("the load has started", lambda: self.target.load_started_at or has_exited(), HANG_SECONDS)
        if has_exited():
            raise TrialFailed("the client exited before the load had started")

        (job,) = self.nodes.get("jobs")
        for delay, action in self.case.actions:
            self.observe_senders(delay)
            if action == Action.RESUME:
                until("the load has paused", self.is_silent, HANG_SECONDS)

            began_at = time.time()
            self.perform(action, job["job"])
            self.actions[action] = Performed(began_at, time.time())

        def has_ended() -> bool:
            self.observe_senders(LOOKUP_SECONDS)
            return has_exited()

        until("the job has ended", has_ended, HANG_SECONDS)

    def observe_senders(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            time.sleep(min(remaining, LOOKUP_SECONDS))
            self.target.identify_senders(self.nodes.worker_pids())

    def perform(self, action: Action, job: str) -> None:
        if action in (Action.PAUSE, Action.RESUME):
            self.command("jobs", action, job)
        elif action == Action.SCALE:
            self.command("jobs", "scale", job, f"{self.case.scaled.name}={self.case.scale:.0%}")
        elif action == Action.KILL_LEADER:
            self.kill(until("the datacenter has a leader", self.nodes.leading_manager, HANG_SECONDS))
        elif action == Action.KILL_OWNER:
            self.kill(until("the job has an owner", self.nodes.owning_gate, HANG_SECONDS))
        else:
            self.hit_worker(signal.SIGKILL if action == Action.KILL_WORKER else signal.SIGTERM)

    def hit_worker(self, how: signal.Signals) -> None:
        senders = {entry.worker for entry in self.target.log if entry.worker and entry.workflow not in LIFECYCLE}
        self.victim = Random(self.case.seed).choice(sorted(senders))
        self.nodes.programs[self.victim].process.send_signal(how)

    def kill(self, node: str) -> None:
        self.nodes.programs[node].stop(signal.SIGKILL)

    def is_silent(self) -> bool:
        return time.time() - self.target.log[-1].at > SILENCE_SECONDS

    def start_client(self, *words: str) -> Process:
        gates = [f"--gate={address}" for address in self.nodes.api_addresses.values()]
        return start_in(self.folder, [self.nodes.hyperscale, *words, *gates])

    def command(self, *words: str) -> None:
        ending = self.start_client(*words).wait(HANG_SECONDS)
        if ending.code != 0:
            raise TrialFailed(f"`{' '.join(words)}` exited with {ending.code}: {ending.output}")

    def read_report(self) -> Observation:
        path = self.folder / "summary.json"
        if not path.exists():
            raise TrialFailed("the client wrote no summary")
        summary = json.loads(path.read_text())
        if summary["status"] != "completed":
            raise TrialFailed(f"the job has the status `{summary['status']}`: {summary['cause']}")

        route = f"jobs/{summary['job']}"
        started_at = until("the job's start is known", lambda: self.nodes.get(route)["started"], HANG_SECONDS) / 1000
        with (self.folder / "output.txt").open("a", encoding="utf-8") as file:
            print(f"the job started at {started_at:.3f}", file=file)

        log = sorted(self.target.log, key=lambda entry: entry.at)
        series = list(csv.DictReader((self.folder / "series.csv").read_text().splitlines()))
        return Observation(log, self.actions, self.victim, started_at, summary, series)

    def save_logs(self, client: Process) -> None:
        actions = "".join(f"{action}: {performed}\n" for action, performed in self.actions.items())
        (self.folder / "output.txt").write_text(f"{client.wait(1).output}\n{actions}victim: {self.victim}\n")
        (self.folder / "log.jsonl").write_text("".join(json.dumps(vars(entry)) + "\n" for entry in self.target.log))
