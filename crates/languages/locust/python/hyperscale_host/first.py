"""The process beside the client. It runs Locust's main function, and asks for a job when that would start a test.
It then runs all users itself, or coordinates those on workers."""

from __future__ import annotations

import json
import logging
import os
import signal
import sys
from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import gevent
import locust.main
import locust.web
from gevent.socket import socket
from locust import LoadTestShape, log, runners
from locust.env import Environment
from locust.rpc import rpc

from . import (
    client,
    description,
    files,
    fork_hazards,
    fork_server,
    frames,
    keyboard,
    lost_workers,
    options,
    own_verdict,
    package,
    terminal,
    worker,
)
from .coordinator import Coordinator, Server
from .director import Director, HeadlessDirector, Run, WorkerDirector
from .errors import Refusal, describe, is_own_exit, raised_at
from .job import Job
from .link import Link
from .local_post import Switchboard
from .runners import Role, StandaloneWorker, UserHost, quieten, wait_despite_exits
from .schedule import Timeline
from .users import Users

# A process knows the time of the load only from its last ping.
CLOCK_MARGIN_S = 0.5
# A master hears that time once a second.
CLOCK_LAG_S = 1.2
DIRECTORS = {"headless": HeadlessDirector, "web_ui": Director, "worker": WorkerDirector}
logger = logging.getLogger("locust.main")


class FirstProcess:
    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.inputs = files.Inputs()
        self.link = Link()
        self.job_sockets = socket(fileno=settings["sockets"][1])
        self.control = socket(fileno=settings["sockets"][2])
        self.lines = self.control.makefile("rb")
        self.server = Server()
        self.class_names = options.track_user_classes()
        self.is_loaded = False
        # `--master` has no director, because it has no job.
        self.director: Director | None = None
        self.users: Users | None = None
        self.class_updates: list[dict[str, Any]] = []
        self.terminal = terminal.attach(settings["client"])
        settings["has_terminal"] = self.terminal is not None
        self.descriptors_before_import = fork_hazards.open_descriptors()
        self.processes_option: int | None = None
        self.initial_options: dict[str, Any] = {}
        # Set only in a forked process, which continues Locust's main function as a worker.
        self.worker: worker.Worker | None = None

    def tell(self, value: Any) -> None:
        self.control.sendall(json.dumps(value).encode() + b"\n")

    def parse(self, parser: Any, parse: Callable[[list[str]], Namespace]) -> Namespace:
        settings = self.settings
        words, own = options.split(parser, settings["arguments"], settings["own_flags"])
        parsed = parse(words)
        mode = settings["mode"] = options.choose_mode(parsed, settings["is_like_locust"])
        if not settings["is_like_locust"]:
            options.check_user_classes(parsed.user_classes, self.class_names)
        # Locust truncates its tables before the test starts, so the client must check them now.
        used_files = {"inputs": self.list_inputs(parsed), "outputs": files.outputs(parsed)}
        self.tell({"Ok": {"own": own, "processes": parsed.processes, "mode": mode, **used_files}})
        settings.update(json.loads(self.lines.readline()))
        # This covers both `--threshold` and `--set thresholds=...` of `hyperscale locust`.
        settings["may_have_thresholds"] = any("threshold" in word for word in own)
        # Our own flags can hold the gate's token, which must not reach other machines.
        settings["command_line"] = settings["arguments"] if settings["processes"] else words
        has_shape = bool(LoadTestShape.__subclasses__())
        description.add_defaults(parsed, settings, has_shape)
        settings["has_plugin_check"] = own_verdict.has_plugin_check(parser, parsed)
        if mode != "headless" and settings["live_control"] == "unavailable":
            raise Refusal("add --headless: --set has changed the load, so it cannot be controlled live")

        settings["is_forked"] = False
        if mode == "master" or (parsed.processes or 0) < -1:
            # Locust itself refuses --processes here, except for -1.
            parsed.processes = 1 if parsed.processes == -1 else parsed.processes
            return parsed
        if mode != "worker":
            self.choose_processes(parsed, has_shape)
        if parsed.master:
            self.replace_network()

        # Locust must not fork by itself.
        self.processes_option = parsed.processes
        parsed.processes = None
        needs_options = parsed.master and not settings["is_forked"]
        settings["options"] = options.pack(parsed, bool(settings["processes"])) if needs_options else {}
        return parsed

    def list_inputs(self, parsed: Namespace) -> list[str]:
        code = package.Code([])
        modules = [str(it) for it in code.modules]
        values = [it for it in (*options.of_file(parsed).values(), *code.variables().values()) if type(it) is str]
        return [*modules, *self.inputs.so_far(modules, [*code.words, *values], parsed)]

    def replace_network(self) -> None:
        """The messages of this master go through the cluster, and the coordinator watches its workers."""
        vars(rpc).update(Server=lambda *_: self.server)
        runners.MasterRunner.heartbeat_worker = lambda _: None  # type: ignore[assignment, return-value]
        worker.set_report_intervals()

    def choose_processes(self, parsed: Namespace, has_shape: bool) -> None:
        """Decides whether this process is a master, and whether its workers are forked from it."""
        settings = self.settings
        is_local = bool(settings["processes"])
        if parsed.processes or not is_local or settings["has_two_builds"]:
            parsed.master = True
            settings["is_forked"] = is_local and not settings["has_two_builds"]
            return

        if settings["pace"] == "once" or (parsed.num_users == 1 and not has_shape):
            settings["processes"] = 1
        hazard = fork_hazards.find_hazard(self.descriptors_before_import) if settings["processes"] > 1 else None
        description.limit_processes(settings, hazard, has_shape)

        parsed.master = settings["processes"] > 1
        settings["is_forked"] = parsed.master and not hazard
        if parsed.master and hazard:
            settings["warnings"].append(f"each process imports the locustfile again, because {hazard}")

    def fork_workers(self, parsed: Namespace) -> None:
        """Runs where Locust would have forked. It returns in the first process, and later in each local worker."""
        self.initial_options = dict(vars(parsed))
        parsed.processes = self.processes_option and (self.settings["processes"] or self.processes_option)
        if not self.settings["is_forked"]:
            return

        *own_sockets, fork_requests = self.settings["sockets"]
        switchboard = Switchboard()
        worker_settings = fork_server.start(fork_requests, [*own_sockets, switchboard.of_first])
        if worker_settings is None:
            switchboard.serve(self.server.on_local_letter)
            parsed.expect_workers = self.settings["processes"]
            return

        # The fork server has closed these descriptors, and their numbers may be in use again.
        self.job_sockets.detach()
        self.control.detach()
        self.inputs.is_watching = False
        options.change_to_worker(parsed, self.settings["is_like_locust"])
        self.worker = worker.start(worker_settings, self.link)
        self.worker.use_switchboard(switchboard)

    def before_init(self, environment: Environment) -> None:
        """Listeners of `init` may call the runner, or keep its methods for later."""
        if kind := DIRECTORS.get(self.settings["mode"]):
            self.director = kind(environment, partial(self.open_run, environment), self.settings["is_like_locust"])
            replace_timers(self.director)
            if environment.web_ui and environment.web_ui.app:
                # Flask refuses `before_request` once it has served a request, as it may have by now.
                environment.web_ui.app.before_request_funcs.setdefault(None, []).append(self.director.await_first_users)

    def on_loaded(self, environment: Environment) -> None:
        """Runs after the listeners of `init`, before Locust starts any user."""
        if director := self.director:
            description.check_classes(environment)
            parsed = options.of_environment(environment)
            if parsed.master:
                # Workers start with their job, so Locust must not wait for them.
                parsed.expect_workers = 0
            if parsed.master and environment.web_ui:
                self.stand_in_for_workers(environment)
            if isinstance(director, HeadlessDirector):
                director.run = self.open_run(environment)
            else:
                # See `stop_on_signal` in `repeated_runs.rs`.
                gevent.signal_handler(signal.SIGHUP, director.cancel)
            director.is_loaded.set()
        elif self.settings["mode"] == "master":
            lost_workers.watch(environment)

        # The listeners of `quitting` run in reverse, so this one is the first.
        environment.events.quitting.add_listener(finish_despite_signals)
        self.is_loaded = True

    def stand_in_for_workers(self, environment: Environment) -> None:
        """The web UI needs a worker to start a test, and sends changes of user classes only to present workers."""
        count_connected = vars(runners.MasterRunner)["worker_count"].fget
        expected = self.settings["processes"] or 1
        worker_count = property(lambda runner: count_connected(runner) if runner.clients else expected)
        runners.MasterRunner.worker_count = worker_count  # type: ignore[assignment]

        update_class = environment.update_user_class

        def update_and_remember(update: dict[str, Any]) -> None:
            update_class(update)  # type: ignore[no-untyped-call]
            self.class_updates.append(update)

        vars(environment).update(update_user_class=update_and_remember)

    def open_run(self, environment: Environment) -> Run:
        """Asks the client for a job."""
        # Listeners of `init` have read more files. Those that are read from here on are only uploaded.
        self.inputs.is_watching = False
        inputs = self.inputs.so_far([], [], options.of_environment(environment))
        test, timeline = description.of_test(environment, self.settings)
        self.tell({"Ok": {**test, "inputs": inputs}})
        self.settings["warnings"].clear()
        job = Job(self.job_sockets)

        role: Role
        if isinstance(environment.runner, runners.MasterRunner):
            role = self.coordinate(environment, timeline, job, test["seconds"])
        else:
            role = self.host_users(environment, timeline, job)

        run = Run(
            job,
            role,
            takes_commands=test["load_source"] != "plan",
            follows_plan=timeline.has_plan,
            may_restart=self.settings["starts_users"],
            classes={kind["name"] for kind in test["classes"]},
        )
        gevent.spawn(self.attend, run, test["seconds"])
        return run

    def coordinate(self, environment: Environment, timeline: Timeline, job: Job, seconds: float) -> Coordinator:
        is_local = bool(self.settings["processes"])
        last_stop_from = 0 if is_local else seconds - CLOCK_MARGIN_S
        self.server.prepare_job(job.send)

        coordinator = Coordinator(environment, timeline, self.server, last_stop_from, self.initial_options)
        coordinator.class_updates = self.class_updates
        if self.director and is_local and self.settings["load_source"] != "plan":
            coordinator.move_users = self.director.move_users
        return coordinator

    def host_users(self, environment: Environment, timeline: Timeline, job: Job) -> UserHost:
        self.users = self.users or Users(self.link, environment)
        kind = StandaloneWorker if self.settings["mode"] == "worker" else UserHost
        host = kind(self.users, timeline, follows_plan=self.settings["pace"] == "users")
        # A headless test must not pass without users. In the web UI, the user can add the host and start again.
        self.users.allows_stop_test = self.settings["mode"] == "web_ui"

        # Each class joins, but a greenlet starts only once.
        starter = gevent.Greenlet(host.begin)
        self.link.handlers[frames.JOIN] = lambda *_: starter.start()
        self.link.handlers[frames.END] = lambda *_: host.stopper.start()
        host.stopper.rawlink(lambda _: self.link.send(frames.ENDED))
        self.link.open(job.link_socket)
        return host

    def attend(self, run: Run, seconds: float) -> None:
        """Handles the client's messages until the job has ended, and then concludes the run."""
        assert self.director
        role = run.role
        for message in run.job.messages():
            if "refused" in message:
                self.director.fail(f"the number of users cannot change: {message['refused']}")
            elif "interrupted" in message:
                logger.info("Exiting due to CTRL+C interruption")
                role.is_ended_early = True
                self.director.end_ramp()
            else:
                self.server.on_batch(message)

        # After a stop, the runner may already be waiting for its next job.
        if not run.is_finished:
            self.director.end_decisions()
        role.is_closing = True
        self.link.close()
        role.stopper.start()
        role.stopper.join()

        if self.settings["mode"] == "headless":
            if not role.is_ended_early and role.timeline.now > max(0, seconds - CLOCK_LAG_S):
                logger.info("--run-time limit reached, shutting down")
            self.report_shape_end(run)
            role.shut_down()
        else:
            if isinstance(role, Coordinator):
                self.report_statistics_gap(role)
                role.runner.clients.clear()
            run.job.close(exit_code_of(role.environment.process_exit_code))
        run.job.has_ended.set()

    def listen_to_keys(self, actions: dict[str, Callable[[], object]]) -> None:
        """With other commands, the keys belong to Hyperscale's live view."""
        if self.settings.get("load_source") == "plan":
            actions = dict.fromkeys("wWsS", partial(logger.warning, "The key has no effect, because the load is fixed"))
        if self.settings["is_like_locust"]:
            keyboard.listen(self.terminal, actions)

    def on_exit(self, error: BaseException) -> None:
        if self.is_loaded:
            if self.director and self.director.run:
                self.end_job(self.director.run, error)
        elif isinstance(error, SystemExit) and (self.settings["is_like_locust"] or not raised_at(error)):
            if isinstance(error.code, str):
                print(error.code, file=sys.stderr)
            sys.stdout.flush()
            self.tell({"Err": {"ended": exit_code_of(error.code)}})
        elif isinstance(error, Refusal):
            self.tell({"Err": {"refused": str(error)}})
        else:
            self.tell({"Err": {"code": f"the locustfile cannot be loaded: {describe(error)}"}})

    def end_job(self, run: Run, error: BaseException) -> None:
        """Ends the job if the process exits before it. In Locust, `sys.exit()` is a normal end."""
        role = run.role
        why = f"the locustfile ended its process: {describe(error)}"
        if role.is_over.is_set() and self.settings["mode"] != "headless":
            wait_despite_exits(gevent.spawn(run.job.has_ended.wait))
        elif not (self.settings["is_like_locust"] and is_own_exit(error)):
            self.link.say(frames.FAILED, why)
        else:
            if role.is_paused or not role.has_stopped:
                role.end_test(frames.QUIT, why)
            if isinstance(role, Coordinator):
                wait_despite_exits(gevent.spawn(run.job.has_ended.wait))
            self.link.send(frames.ENDED)
        self.link.flush()
        self.link.interrupt_waiters()

    def report_shape_end(self, run: Run) -> None:
        """Writes the file that `shape_end.rs` reads."""
        environment = run.role.environment
        if not (environment.shape_class and run.takes_commands):
            return

        directory = self.settings["directory"]
        end: dict[str, Any] = {}
        if run.is_finished and run.reached_users < run.requested_users:
            end = {"short_ramp": {"requested": run.requested_users, "reached": run.reached_users}}
        elif not run.is_finished and self.settings["may_have_thresholds"]:
            end = description.describe_stopped_shape(environment, environment.shape_class, directory)
        Path(directory, "shape-end.json").write_text(json.dumps(end), encoding="utf-8")

    def report_statistics_gap(self, coordinator: Coordinator) -> None:
        """Writes the file that `statistics_gap.rs` reads."""
        path = Path(self.settings["directory"], "statistics-gap.json")
        if not coordinator.statistics_gap:
            path.unlink(missing_ok=True)
            return

        environment = coordinator.environment
        counts_failures = environment.process_exit_code is None
        code_on_error = options.of_environment(environment).exit_code_on_error
        gap = {
            "reason": coordinator.statistics_gap,
            "has_own_verdict": self.settings["has_own_verdict"],
            "exit_code_on_error": exit_code_of(code_on_error) if counts_failures else 0,
        }
        path.write_text(json.dumps(gap), encoding="utf-8")


def finish_despite_signals(**_: object) -> None:
    """A signal must not interrupt or repeat the listeners of `quitting`. The client kills on the second one."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)


def exit_code_of(argument: object) -> int:
    """The exit code of a process that calls `sys.exit()` with this argument."""
    return argument % 256 if isinstance(argument, int) else int(bool(argument))


def replace_timers(director: Director) -> None:
    """Lets the director handle the automatic start of Locust's main function, and the limits on the run time."""

    def spawn(function: Callable[..., object], *arguments: object) -> gevent.Greenlet:
        is_start = function == director.start
        return gevent.spawn(director.start_automatically if is_start else function, *arguments)

    with_timer = {**vars(gevent), "spawn_later": director.limit_run_time}
    locust.web.gevent = SimpleNamespace(**with_timer)
    locust.main.gevent = SimpleNamespace(**{**with_timer, "spawn": spawn})


def main(settings: dict[str, Any]) -> None:
    first = FirstProcess(settings)
    fire_init = locust.events.init.fire
    create_environment = locust.main.create_environment

    def fork_and_create_environment(user_classes: Any, parsed: Namespace, *more: Any, **named: Any) -> Any:
        # The file may create environments of its own.
        caller = sys._getframe(1)
        if caller.f_globals is vars(locust.main):
            first.fork_workers(parsed)

        environment = create_environment(user_classes, parsed, *more, **named)  # type: ignore[no-untyped-call]
        # Before 2.31, only Locust's main function has this list.
        vars(environment).setdefault("parsed_locustfiles", caller.f_locals.get("locustfiles"))
        return environment

    def init(**event: Any) -> None:
        if first.is_loaded:  # The file fires the event for an environment of its own.
            fire_init(**event)  # type: ignore[no-untyped-call]
            return
        if not first.worker:
            first.before_init(event["environment"])
        fire_init(**event)  # type: ignore[no-untyped-call]
        if first.worker:
            first.worker.on_loaded(event["environment"])
        elif log.unhandled_greenlet_exception:
            sys.exit(1)
        else:
            first.on_loaded(event["environment"])

    locust.main.create_environment = fork_and_create_environment  # type: ignore[assignment]
    settings["start_in"] = os.getcwd()
    locust.events.init.fire = init
    vars(locust.main).update(input_listener=lambda actions: partial(first.listen_to_keys, actions))
    quieten(settings["is_like_locust"], is_first=True)
    client.install(first.link, settings["header_words"])
    options.replace_parser(first.parse)
    sys.argv = ["locust", *settings["arguments"]]
    try:
        locust.main.main()
    except BaseException as error:
        if first.worker:
            first.worker.on_exit(error)
            return

        first.on_exit(error)
        role = first.director and first.director.run and first.director.run.role
        if isinstance(role, Coordinator) and isinstance(error, SystemExit):
            first.report_statistics_gap(role)
            if not error.code:
                sys.exit(role.exit_code or error.code)
        if first.is_loaded:
            raise
