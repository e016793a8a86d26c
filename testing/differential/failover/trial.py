"""Submits the job of a case, and injects its fault when the target's log shows that the moment has come."""

import json
import shlex
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from ..nodes import Nodes, Role
from ..processes import Process, start_in, until
from ..recording import RecordingServer
from ..reports import Json
from .case import Case, Language, Load, Moment
from .languages import write_test
from .target import Entry, Target, entries_of

# No step of a case takes this long, even if it includes all load and the expiry of a lease.
HANG_SECONDS = 45


class TrialFailed(Exception):
    """The case ended without a report that could be compared with the log."""


@dataclass(frozen=True)
class Victim:
    name: str
    hit_at: float


@dataclass(frozen=True)
class Observation:
    """What a trial has shown. Its times are on the clock of the log."""

    log: list[Entry]
    victim: Victim
    job_started_at: float
    exit_code: int
    summary: Json


class Trial:
    def __init__(self, case: Case, nodes: Nodes) -> None:
        self.nodes = nodes
        self.case = case
        self.fault = case.fault
        self.folder = nodes.folder
        self.target = Target(held_phase(self.case))
        self.client: Process | None = None

    def run(self) -> Observation:
        with RecordingServer(self.target.respond) as server:
            try:
                return self.observe_job(server.url)
            finally:
                self.target.released.set()
                self.save_logs()

    def observe_job(self, url: str) -> Observation:
        if self.fault.moment == Moment.UNSUBMITTED:
            victim = self.inject_fault()
            self.client = self.submit_job(url)
        else:
            self.client = self.submit_job(url)
            self.wait_during_job("the moment of the fault has come", self.is_fault_due)
            victim = self.inject_fault()

        is_restarted = self.needs_restart()
        if is_restarted:
            time.sleep(self.fault.outage_seconds)
            self.nodes.programs[victim.name].start()
        until("the job has ended", self.has_client_exited, HANG_SECONDS)

        for name in self.nodes.programs:
            if not self.nodes.is_running(name) and (is_restarted or name != victim.name):
                raise TrialFailed(f"{name} has exited by itself")
        return self.read_report(victim, self.client.child.returncode)

    def submit_job(self, url: str) -> Process:
        # The test has its own folder, because everything beside a locustfile is uploaded.
        test_folder = self.folder / "test"
        test_folder.mkdir()

        command = [self.nodes.hyperscale, "submit", *write_test(self.case, url, test_folder)]
        command += [f"--gate={address}" for address in self.nodes.api_addresses.values()]
        command += ["--watch", "--quiet", "--out=json=../summary.json"]
        self.note(shlex.join(command))
        return start_in(test_folder, command, {"HYPERSCALE_PYTHON": self.nodes.python})

    def has_client_exited(self) -> bool:
        return self.client is not None and self.client.child.poll() is not None

    def wait_during_job(self, condition: str, is_met: Callable[[], object]) -> None:
        until(condition, lambda: self.has_client_exited() or is_met(), HANG_SECONDS)
        if self.has_client_exited():
            raise TrialFailed(f"the client exited during the wait until {condition}")

    def is_fault_due(self) -> bool:
        self.target.identify_senders(self.nodes.worker_pids())
        if self.fault.moment == Moment.ACCEPTED:
            return bool(self.nodes.get("jobs"))
        if self.target.held_phase:
            return bool(entries_of(self.target.log, self.target.held_phase))

        phase = self.case.phases[0]
        entries = entries_of(self.target.log, phase.name)
        if not entries:
            return False
        if self.fault.moment == Moment.LOAD:
            return entries[-1].at - entries[0].at >= self.fault.load_seconds
        if phase.load == Load.ITERATIONS:
            return len(entries) >= phase.iterations
        return time.time() - entries[0].at >= phase.seconds

    def choose_victim(self) -> str:
        """Chooses a node that the job depends on."""
        if self.fault.role == Role.GATE:
            return until("the job has an owner", self.nodes.owning_gate, HANG_SECONDS)
        if self.fault.role == Role.MANAGER:
            return until("the datacenter has a leader", self.nodes.leading_manager, HANG_SECONDS)

        self.target.identify_senders(self.nodes.worker_pids())
        entries = entries_of(self.target.log, self.target.held_phase or self.case.phases[0].name)
        senders = sorted({entry.worker for entry in entries if entry.worker})
        if senders:
            return Random(self.case.seed).choice(senders)
        if self.fault.moment not in (Moment.UNSUBMITTED, Moment.ACCEPTED, Moment.SETUP):
            raise TrialFailed("the log does not show which workers run the job")

        busy_workers = [node["name"] for node in self.nodes.get("nodes") if node.get("seats")]
        return str(min(busy_workers, default=self.case.workers[0].name))

    def inject_fault(self) -> Victim:
        """Returns when the node has exited."""
        victim = Victim(self.choose_victim(), time.time())
        if not self.nodes.is_running(victim.name):
            raise TrialFailed(f"{victim.name} has exited before the fault")

        process = self.nodes.programs[victim.name].process
        process.send_signal(signal.SIGTERM if self.fault.is_drain else signal.SIGKILL)
        self.target.released.set()
        self.note(f"{victim.name} was hit at {victim.hit_at:.3f}")

        def has_exited() -> bool:
            exit_code = process.poll()
            self.target.identify_senders(self.nodes.worker_pids())
            return exit_code is not None

        until(f"{victim.name} has exited", has_exited, HANG_SECONDS)
        if process.returncode != (0 if self.fault.is_drain else -signal.SIGKILL):
            raise TrialFailed(f"{victim.name} exited with {process.returncode}")
        return victim

    def needs_restart(self) -> bool:
        """A job that has never had its workers gets the victim back, but only if it says that it waits for workers."""
        if not self.case.may_lack_workers:
            return self.fault.is_sole

        def has_started_or_waits() -> bool:
            waiting = self.nodes.get("datacenters")[0].get("waiting", [])
            return bool(self.target.log) or any(job["lacks"] == "workers" for job in waiting)

        if not self.target.log:
            self.wait_during_job("the job starts, or says that it waits for workers", has_started_or_waits)
        return not self.target.log

    def read_report(self, victim: Victim, exit_code: int) -> Observation:
        path = self.folder / "summary.json"
        if not path.exists():
            raise TrialFailed(f"the client exited with {exit_code}, and wrote no summary")
        summary = json.loads(path.read_text())
        if summary["status"] != "completed":
            raise TrialFailed(f"the job has the status `{summary['status']}`: {summary['cause']}")

        route = f"jobs/{summary['job']}"
        started_at = until("the job's start is known", lambda: self.nodes.get(route)["started"], HANG_SECONDS) / 1000
        self.note(f"the job started at {started_at:.3f}")
        return Observation(self.target.log, victim, started_at, exit_code, summary)

    def note(self, text: str) -> None:
        with (self.folder / "output.txt").open("a", encoding="utf-8") as file:
            print(text, file=file)

    def save_logs(self) -> None:
        if self.client:
            ending = self.client.wait(1)
            self.note(f"{ending.output}\nexit code: {ending.code}")
        (self.folder / "log.jsonl").write_text("".join(json.dumps(vars(entry)) + "\n" for entry in self.target.log))


def held_phase(case: Case) -> str | None:
    """The phase whose requests get no response before the fault, so that it cannot end too soon."""
    if case.language == Language.LOCUST:
        # A locustfile has one workflow, and its teardown runs in the client. On workers, its phases are a user's hooks.
        phases = {Moment.SETUP: "setup", Moment.BETWEEN: "on_start", Moment.TEARDOWN: "on_stop"}
    else:
        phases = {Moment.SETUP: "setup", Moment.TEARDOWN: "teardown"}
    return phases.get(case.fault.moment)
