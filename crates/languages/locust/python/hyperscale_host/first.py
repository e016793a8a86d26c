"""The process beside the client. It runs Locust's main function, and describes the test when that
would start it. Then it runs all users itself, or coordinates those on workers."""

from __future__ import annotations

import json
import os
import sys
from argparse import Namespace
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import gevent
import locust.main
from gevent.socket import socket
from locust import LoadTestShape, log, runners
from locust.rpc import rpc

from . import client, description, fork_hazards, fork_server, frames, options, own_verdict, terminal, worker
from .coordinator import Coordinator, Server
from .errors import Refusal, describe, is_own_exit, raised_at
from .link import Link
from .runners import Role, UserHost, quieten, wait_despite_exits
from .schedule import Timeline

# A process knows the time of the load only from its last ping.
CLOCK_MARGIN_S = 0.5


class FirstProcess:
    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.link = Link(settings["sockets"][1])
        self.control = socket(fileno=settings["sockets"][2])
        self.lines = self.control.makefile("rb")
        self.server = Server(self.tell)
        self.class_names = options.track_user_classes()
        self.role: Role | None = None
        self.stopper = gevent.Greenlet(self.end_load)
        self.client_reader: Any = None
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
        options.check(parsed, words, settings["is_like_locust"])
        if not settings["is_like_locust"]:
            options.check_user_classes(parsed.user_classes, self.class_names)
        self.tell({"Ok": {"own": own, "processes": parsed.processes}})
        settings.update(json.loads(self.lines.readline()))
        # Our own flags can hold the gate's token, which must not reach other machines.
        settings["command_line"] = settings["arguments"] if settings["processes"] else words
        has_shape = bool(LoadTestShape.__subclasses__())
        description.add_defaults(parsed, settings, has_shape)
        settings["has_plugin_check"] = own_verdict.has_plugin_check(parser, parsed)
        self.choose_processes(parsed, has_shape)

        # Locust must not fork by itself.
        self.processes_option = parsed.processes
        parsed.processes, parsed.headless, parsed.autostart, parsed.autoquit = None, True, False, -1
        needs_options = parsed.master and not settings["is_forked"]
        settings["options"] = options.pack(parsed, bool(settings["processes"])) if needs_options else {}
        return parsed

    def choose_processes(self, parsed: Namespace, has_shape: bool) -> None:
        """Decides whether this process is a master, and whether its workers are forked from it."""
        settings = self.settings
        is_local = bool(settings["processes"])
        if parsed.processes or not is_local:
            parsed.master = True
            settings["is_forked"] = is_local
            return

        if settings["pace"] == "once" or (parsed.num_users == 1 and not has_shape):
            settings["processes"] = 1
        hazard = fork_hazards.find_hazard(self.descriptors_before_import) if settings["processes"] > 1 else None
        description.limit_processes(settings, hazard)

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
        worker_settings = fork_server.start(fork_requests, own_sockets)
        if worker_settings is None:
            parsed.expect_workers = self.settings["processes"]
            return

        # The fork server has closed this descriptor, and its number may be in use again.
        self.control.detach()
        options.change_to_worker(parsed, self.settings["is_like_locust"])
        self.link.socket = worker_settings["sockets"][1]
        self.worker = worker.start(worker_settings, self.link)

    def on_loaded(self, environment: Any) -> None:
        """Takes over after the listeners of `init`, before Locust starts any user."""
        test, timeline = description.of_test(environment, self.settings)
        runner, parsed = environment.runner, environment.parsed_options
        parsed.expect_workers = 0 if parsed.master else 1
        self.tell({"Ok": test})
        if parsed.master:
            last_stop_from = 0 if self.settings["processes"] else test["seconds"] - CLOCK_MARGIN_S
            self.role = Coordinator(environment, timeline, self.server, last_stop_from, self.initial_options)
        else:
            self.role = self.host_users(environment, timeline)
        # Locust's main function calls one of these once, and then waits for the runner's greenlets.
        refuse = runner.start
        runner.start_shape, runner.shape_greenlet = lambda: None, runner.greenlet
        if not environment.shape_class:
            runner.start = lambda *_: setattr(runner, "start", refuse)
        self.client_reader = gevent.spawn(self.serve_client, self.role)

    def host_users(self, environment: Any, timeline: Timeline) -> UserHost:
        host = UserHost(environment, timeline, self.link, follows_plan=self.settings["pace"] == "users")
        starter = gevent.Greenlet(host.begin)
        self.link.handlers[frames.JOIN] = lambda *_: starter.start()
        self.link.handlers[frames.END] = lambda *_: self.stopper.start()
        self.link.open()
        return host

    def end_load(self) -> None:
        try:
            if self.role:
                self.role.stop()
        finally:
            self.link.send(frames.ENDED)

    def serve_client(self, role: Role) -> None:
        # The client stops writing when the job has ended, perhaps within a line.
        while (line := self.lines.readline()).endswith(b"\n"):
            self.server.on_batch(json.loads(line))
        self.link.close()
        self.stopper.start()
        self.stopper.join()
        role.shut_down()

    def on_exit(self, error: BaseException) -> None:
        if self.role:
            self.end_job(self.role, error)
        elif isinstance(error, SystemExit) and (self.settings["is_like_locust"] or not raised_at(error)):
            if isinstance(error.code, str):
                print(error.code, file=sys.stderr)
            sys.stdout.flush()
            self.tell({"Err": {"ended": error.code % 256 if isinstance(error.code, int) else int(bool(error.code))}})
        elif isinstance(error, Refusal):
            self.tell({"Err": {"refused": str(error)}})
        else:
            self.tell({"Err": {"code": f"the locustfile cannot be loaded: {describe(error)}"}})

    def end_job(self, role: Role, error: BaseException) -> None:
        """Ends the job if the process exits before it. In Locust, `sys.exit()` is a normal end."""
        why = f"the locustfile ended its process: {describe(error)}"
        if not (self.settings["is_like_locust"] and is_own_exit(error)):
            self.link.say(frames.FAILED, why)
        else:
            if not role.has_stopped:
                role.end_test(frames.QUIT, why)
            if isinstance(role, Coordinator):
                wait_despite_exits(self.client_reader)
            self.link.send(frames.ENDED)
        self.link.flush()
        self.link.interrupt_waiters()

    def report_statistics_gap(self, coordinator: Coordinator) -> None:
        """Writes the file that `statistics_gap.rs` reads. The client has stopped reading its socket by now."""
        if not coordinator.statistics_gap:
            return

        environment = coordinator.environment
        counts_failures = environment.process_exit_code is None
        gap = {
            "reason": coordinator.statistics_gap,
            "has_own_verdict": self.settings["has_own_verdict"],
            "exit_code_on_error": environment.parsed_options.exit_code_on_error % 256 if counts_failures else 0,
        }
        with open(os.path.join(self.settings["directory"], "statistics-gap.json"), "w", encoding="utf-8") as file:
            json.dump(gap, file)


def main(settings: dict[str, Any]) -> None:
    first = FirstProcess(settings)
    fire_init = locust.events.init.fire
    create_environment = locust.main.create_environment

    def fork_and_create_environment(user_classes: Any, parsed: Namespace, *more: Any, **named: Any) -> Any:
        # The file may create environments of its own.
        if sys._getframe(1).f_globals is vars(locust.main):
            first.fork_workers(parsed)
        return create_environment(user_classes, parsed, *more, **named)  # type: ignore[no-untyped-call]

    def init(**event: Any) -> None:
        fire_init(**event)  # type: ignore[no-untyped-call]
        if first.worker:
            first.worker.on_loaded(event["environment"])
        elif log.unhandled_greenlet_exception:
            sys.exit(1)
        else:
            first.on_loaded(event["environment"])

    locust.main.create_environment = fork_and_create_environment  # type: ignore[assignment]
    worker.set_report_intervals()
    settings["start_in"] = os.getcwd()
    locust.events.init.fire, rpc.Server = init, lambda *_: first.server  # type: ignore[assignment, misc]
    # The engine ends the test, the coordinator watches the workers, and the client has the keyboard.
    locust.main.gevent = SimpleNamespace(**{**vars(gevent), "spawn_later": lambda _, end: gevent.Greenlet(end)})
    runners.MasterRunner.heartbeat_worker = lambda _: None  # type: ignore[assignment, return-value]
    locust.main.input_listener = lambda _: lambda: None  # type: ignore[assignment]
    quieten(settings["is_like_locust"], is_first=True)
    client.install(first.link)
    options.replace_parser(first.parse)
    sys.argv = ["locust", *settings["arguments"]]
    try:
        locust.main.main()
    except BaseException as error:
        if first.worker:
            first.worker.on_exit(error)
            return

        first.on_exit(error)
        if isinstance(first.role, Coordinator) and isinstance(error, SystemExit):
            first.report_statistics_gap(first.role)
            # A code that the file has set takes precedence over the one for failed requests.
            if not error.code or error.code == settings["exit_code_of_failures"]:
                sys.exit(first.role.exit_code or error.code)
        if first.role:
            raise
