"""The fixed part of the locustfiles that `control_cases.py` generates.

Each user sends a fixed number of requests and then idles. A step ends only when all users have done so, which makes
the requests of each step independent of the machine's speed.
"""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import gevent
from locust import HttpUser, constant, events, runners, task
from locust.env import Environment

# With Locust's defaults, each step would take 3 s, and a busy machine would make workers go missing.
runners.WORKER_REPORT_INTERVAL = 0.3
runners.HEARTBEAT_LIVENESS = 120

# Workers may run in a copy of the folder.
FOLDER = Path(Path(__file__).with_name("folder.txt").read_text())


def note(kind: str, *details: object) -> None:
    with open(FOLDER / "notes.jsonl", "a") as notes:
        notes.write(json.dumps([os.getpid(), kind, *details], sort_keys=True) + "\n")


def finished_in_notes() -> int:
    return (FOLDER / "notes.jsonl").read_text().count('"finished"')


def is_worker(environment: Environment) -> bool:
    return isinstance(environment.runner, runners.WorkerRunner)


def wait_until(condition: Callable[[], bool]) -> None:
    while not condition():
        gevent.sleep(0.1)


class Visitor(HttpUser):
    abstract = True
    wait_time = constant(0.1)
    visits = 0
    has_stopped = False

    def on_start(self) -> None:
        note("user", type(self).__name__, "started")

    @task
    def visit(self) -> None:
        if self.has_stopped:
            note("user", type(self).__name__, "ran a task after on_stop")
        if self.visits == len(self.paths):
            return

        path = self.paths[self.visits]
        self.visits += 1
        self.client.get(f"/{type(self).__name__}/{path}", params=self.query())
        if path == "raise":
            raise ValueError("raised by a task")
        if self.visits == len(self.paths):
            note("user", type(self).__name__, "finished")
            self.on_finish()

    def on_finish(self) -> None:
        """Runs after the user's last visit."""

    def on_stop(self) -> None:
        self.has_stopped = True
        note("user", type(self).__name__, "stopped")


class Progress:
    """Tracks, in the master or the only process, whether the current step is complete."""

    def __init__(self, requests_per_user: int, finished_users: Callable[[], int]) -> None:
        self.requests_per_user = requests_per_user
        self.finished_users = finished_users
        self.wanted_users = 0
        self.started_users = 0
        self.users_of_earlier_runs = 0
        self.pending_ramps = 0
        events.init.add_listener(self.on_init)
        events.spawning_complete.add_listener(self.on_spawning_complete)

    def on_init(self, environment: Environment, **_: object) -> None:
        self.runner = environment.runner

    def on_spawning_complete(self, **_: object) -> None:
        self.pending_ramps -= 1

    def expect(self, users: int, replaced: int = 0) -> None:
        self.started_users += max(0, users - self.wanted_users) + replaced
        self.wanted_users = users
        self.pending_ramps += 1

    def finished_in_statistics(self) -> int:
        return self.users_of_earlier_runs + self.runner.stats.total.num_requests // self.requests_per_user

    def is_complete(self, *, with_statistics: bool = False) -> bool:
        missing = {
            "spawning_complete events": max(0, self.pending_ramps),
            "running users": self.wanted_users - self.runner.user_count,
            "finished users": max(0, self.started_users - self.finished_users()),
        }
        # A master that stops waits only 0.5 s for the last statistics, so they must have arrived before.
        if with_statistics:
            missing["users in the statistics"] = max(0, self.started_users - self.finished_in_statistics())

        (FOLDER / "waiting.txt").write_text(f"missing: {missing}")
        return not any(missing.values())

    def end_step(self) -> None:
        runner = self.runner
        is_master = isinstance(runner, runners.MasterRunner)
        classes = runner.reported_user_classes_count if is_master else runner.user_classes_count
        note("step", runner.state, runner.target_user_count, {name: count for name, count in classes.items() if count})

    def finish_step(self, *, with_statistics: bool = False) -> None:
        wait_until(lambda: self.is_complete(with_statistics=with_statistics))
        self.end_step()

    def stop_run(self, processes: int) -> None:
        self.runner.stop()
        wait_until(lambda: self.runner.state == "stopped" and (not processes or self.runner.worker_count == processes))
        self.wanted_users = 0
        self.users_of_earlier_runs = self.started_users


@events.init.add_listener
def note_events(environment: Environment, **_: object) -> None:
    kinds = (runners.LocalRunner, runners.MasterRunner, runners.WorkerRunner)
    note("event", "init", [kind.__name__ for kind in kinds if isinstance(environment.runner, kind)])

    def listen(name: str) -> None:
        def listener(**arguments: Any) -> None:
            details = [arguments.get("user_count")]
            # Each report clears a worker's statistics, so they and its exit code depend on timing.
            if name != "spawning_complete" and not is_worker(environment):
                entries = environment.stats.entries.values()
                details.append({entry.name: [entry.num_requests, entry.num_failures] for entry in entries})
                details.append(sum(row["count"] for row in environment.runner.exceptions.values()))
                details.append(arguments.get("exit_code"))
            note("event", name, *(detail for detail in details if detail is not None))

        getattr(events, name).add_listener(listener)

    for name in ("test_start", "spawning_complete", "test_stopping", "test_stop", "quitting", "quit"):
        listen(name)
