"""Checks the web UI, `--autostart`, `--master`, and `--worker` against the target's log.

Locust itself passes these cases with `--self-check`, which omits only the checks of Hyperscale's history.
"""

from __future__ import annotations

import shutil
import signal
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from ..campaign import CaseResult, run_example
from ..cluster import cluster
from ..daemons import free_port
from ..processes import Process, until
from ..recording import RecordingServer, Response, closed_port
from .tools import FIXTURES, LIMIT_SECONDS, Tool, master_flags, wait_for_output
from .web_ui import Display, WebUi, in_browser

# Without this flag, a stop could interrupt a request that the target has already counted.
FINISH_TASKS = "--stop-timeout=5"


class Visit(NamedTuple):
    run_name: str
    process: str
    user: str


@dataclass
class Instance:
    """A running command, with its own folder and history."""

    tool: Tool
    folder: Path
    process: Process

    def output(self) -> str:
        return (self.folder / "output.txt").read_text()[-1500:]

    def expect_output(self, text: str) -> None:
        assert wait_for_output(self.process, self.folder, text), f"the output lacks `{text}`:\n{self.output()}"

    def expect_success(self) -> None:
        code = self.process.wait(LIMIT_SECONDS).code
        assert code == 0, f"{self.folder.name} exited with {code}:\n{self.output()}"

    def interrupt(self) -> None:
        assert self.process.child.poll() is None, f"{self.folder.name} exited by itself:\n{self.output()}"
        self.process.child.send_signal(signal.SIGINT)
        self.expect_success()

    def expect_jobs(self, requests: list[int], *flags: str) -> None:
        if self.tool.hyperscale:
            jobs = self.tool.requests_by_job(self.folder, *flags)
            assert jobs == requests, f"the jobs of {self.folder.name} have {jobs} requests instead of {requests}"


class Trial:
    """The target and the commands of one case."""

    def __init__(self, tool: Tool, folder: Path, stack: ExitStack) -> None:
        self.tool = tool
        self.folder = folder
        self.stack = stack
        self.target = stack.enter_context(RecordingServer(lambda *_: Response()))
        self.master_flags = master_flags(stack.enter_context(closed_port()))

    def start(self, name: str, *arguments: str, is_locust: bool = False) -> Instance:
        folder = self.folder / name
        folder.mkdir()
        shutil.copy(FIXTURES / "visitors.py", folder / "locustfile.py")

        tool = Tool(self.tool.python) if is_locust else self.tool
        return Instance(tool, folder, self.stack.enter_context(tool.running(folder, *arguments)))

    def serve(self, *arguments: str) -> tuple[Instance, WebUi]:
        port = free_port()
        server = self.start("web", "--web-host=127.0.0.1", f"--web-port={port}", FINISH_TASKS, *arguments)
        ui = WebUi(f"http://127.0.0.1:{port}")

        server.expect_output(f"Starting web interface at {ui.url}")
        until("the web UI responds", ui.report, LIMIT_SECONDS)
        return server, ui

    def visits(self) -> list[Visit]:
        return [Visit(*request.target.split("/")[1:]) for request in self.target.requests]

    def count(self, run_name: str) -> int:
        return sum(visit.run_name == run_name for visit in self.visits())

    def expect_users(self, ui: WebUi, users: int) -> None:
        """Waits until the UI shows this number of users, and the target's latest requests come from as many."""
        wait_for_display(ui, lambda shown: Display("running", users, shown.requests))
        earlier = len(self.visits())
        window = 4 * users

        def has_users() -> bool:
            latest = self.visits()[earlier:][-window:]
            return len(latest) == window and len({visit.user for visit in latest}) == users

        until(f"{users} users send requests", has_users, LIMIT_SECONDS)

    def stop(self, ui: WebUi, run_name: str) -> int:
        """Stops a run, and returns the request count on which the UI, the custom route, and the target agree."""
        ui.stop()
        shown = wait_for_display(ui, lambda _: Display("stopped", 0, self.count(run_name)))

        custom = int(ui.fetch("/visits"))
        assert custom == shown.requests, f"the custom route has {custom} requests instead of {shown.requests}"
        return shown.requests

    def expect_totals(self, requests: list[int], users: int) -> None:
        """Detects requests after a stop, and users that were restarted when the load changed."""
        visits = self.visits()
        assert len(visits) == sum(requests), f"the target has {len(visits)} requests, but the runs have {requests}"
        seen = len({visit.user for visit in visits})
        assert seen == users, f"the target has seen {seen} users instead of {users}"


def wait_for_display(ui: WebUi, expected: Callable[[Display], Display]) -> Display:
    deadline = time.monotonic() + LIMIT_SECONDS
    while (shown := ui.read()) != expected(shown):
        assert time.monotonic() < deadline, f"the web UI shows {shown} instead of {expected(shown)}"
        time.sleep(0.5)
    return shown


def wait_for_workers(ui: WebUi, count: int) -> None:
    def are_ready() -> bool:
        return [worker["state"] for worker in ui.report()["workers"]] == ["ready"] * count

    if count:
        until(f"{count} workers are ready", are_ready, LIMIT_SECONDS)


def run_twice(trial: Trial, server: Instance, ui: WebUi, workers: int = 0) -> list[int]:
    """Starts, scales, stops, resets, starts again, and quits. Returns the request count of each run."""
    wait_for_workers(ui, workers)
    ui.start(2, trial.target.url, "first")
    trial.expect_users(ui, 2)
    for users in (5, 1):
        ui.scale(users)
        trial.expect_users(ui, users)
    first = trial.stop(ui, "first")

    ui.reset()
    wait_for_display(ui, lambda _: Display("stopped", 0, 0))

    wait_for_workers(ui, workers)
    ui.start(3, trial.target.url, "second")
    trial.expect_users(ui, 3)
    second = trial.stop(ui, "second")

    # A worker that has not reported back after a stop would miss the message to quit.
    wait_for_workers(ui, workers)
    server.interrupt()
    server.expect_output(f"The listener saw {second} requests.")
    trial.expect_totals([first, second], users=5 + 3)
    return [first, second]


def web_ui_in_browser(trial: Trial) -> None:
    server, ui = trial.serve()
    with in_browser(ui.url) as page:
        server.expect_jobs(run_twice(trial, server, page))


def web_ui_over_http(trial: Trial) -> None:
    server, ui = trial.serve()
    server.expect_jobs(run_twice(trial, server, ui))


def web_ui_with_processes(trial: Trial) -> None:
    server, ui = trial.serve("--processes", "2")
    # Hyperscale's processes belong to a job, so they need not exist before the start.
    server.expect_jobs(run_twice(trial, server, ui, workers=0 if trial.tool.hyperscale else 2))
    expect_two_processes(trial)


def web_ui_on_cluster(trial: Trial) -> None:
    if not trial.tool.hyperscale:
        web_ui_with_processes(trial)  # Locust's nearest equivalent.
        return

    nodes = trial.stack.enter_context(cluster(trial.tool.hyperscale, trial.folder, python=trial.tool.python))
    server, ui = trial.serve("--gate", nodes.gate)
    server.expect_jobs(run_twice(trial, server, ui), "--gate", nodes.gate)
    expect_two_processes(trial)


def web_ui_on_master(trial: Trial) -> None:
    master, ui = trial.serve("--master", *trial.master_flags)
    workers = [trial.start(f"worker-{number}", "--worker", *trial.master_flags) for number in range(2)]

    run_twice(trial, master, ui, workers=2)

    expect_two_processes(trial)
    for worker in workers:
        worker.expect_success()


def expect_two_processes(trial: Trial) -> None:
    for run_name in ("first", "second"):
        processes = {visit.process for visit in trial.visits() if visit.run_name == run_name}
        assert len(processes) == 2, f"{len(processes)} processes sent the {run_name} run"


def autostart(trial: Trial) -> None:
    server, ui = trial.serve("--autostart", "-u", "2", "-r", "100", "--host", trial.target.url)

    trial.expect_users(ui, 2)
    ui.scale(4)
    trial.expect_users(ui, 4)
    requests = trial.stop(ui, "unnamed")
    server.interrupt()

    trial.expect_totals([requests], users=4)
    server.expect_jobs([requests])


def autoquit(trial: Trial) -> None:
    load = ("-u", "2", "-r", "100", "-t", "8", "--host", trial.target.url)
    server, _ = trial.serve("--autostart", "--autoquit", "1", *load)

    server.expect_success()

    requests = trial.count("unnamed")
    server.expect_output(f"The listener saw {requests} requests.")
    trial.expect_totals([requests], users=2)
    server.expect_jobs([requests])


def master_and_workers(trial: Trial, played_by_locust: tuple[str, ...] = ()) -> None:
    def start(name: str, *arguments: str) -> Instance:
        return trial.start(name, *arguments, *trial.master_flags, is_locust=name in played_by_locust)

    load = ("-u", "4", "-r", "100", "--visits", "5", "--run-name", "shared", "--host", trial.target.url)
    master = start("master", "--master", "--headless", "--expect-workers", "2", *load)
    early = start("early-worker", "--worker")
    master.expect_output("1 of 2 connected")
    assert not trial.visits(), "the test started without its second worker"

    late = start("late-worker", "--worker")
    for instance in (master, early, late):
        instance.expect_success()

    by_process = Counter(visit.process for visit in trial.visits() if visit.run_name == "shared")
    assert list(by_process.values()) == [10, 10], f"the workers sent {by_process}"
    trial.expect_totals([20], users=4)
    master.expect_output("The listener saw 20 requests.")

    # A job shows that Hyperscale's engine has sent the worker's load.
    master.expect_jobs([])
    early.expect_jobs([10])
    late.expect_jobs([10])


def lost_worker(trial: Trial) -> None:
    load = ("-u", "2", "-r", "100", "--run-name", "with-loss", "--host", trial.target.url, "--run-time", "10s")
    master = trial.start("master", "--master", "--headless", "--expect-workers", "2", *load, *trial.master_flags)
    victim, _ = (trial.start(name, "--worker", *trial.master_flags, is_locust=True) for name in ("victim", "other"))
    until("both workers send requests", lambda: len({it.process for it in trial.visits()}) == 2, LIMIT_SECONDS)

    victim.process.kill()

    code = master.process.wait(LIMIT_SECONDS).code
    assert code == (115 if trial.tool.hyperscale else 0), f"the master exited with {code}:\n{master.output()}"


CASES: dict[str, Callable[[Trial], None]] = {
    "browser": web_ui_in_browser,
    "web": web_ui_over_http,
    "web-processes": web_ui_with_processes,
    "web-cluster": web_ui_on_cluster,
    "web-master": web_ui_on_master,
    "autostart": autostart,
    "autoquit": autoquit,
    "workers": master_and_workers,
    "locust-worker": partial(master_and_workers, played_by_locust=("late-worker",)),
    "locust-master": partial(master_and_workers, played_by_locust=("master",)),
    "lost-worker": lost_worker,
}


def examine(tool: Tool, name: str, folder: Path) -> CaseResult:
    with ExitStack() as stack:
        trial = Trial(tool, folder, stack)
        result = run_example(CASES[name], trial)
        result.counts["requests"] = len(trial.visits())
    return result
