"""The locustfile of `commands.py`. The path of each request names its run, its process, and its user."""

import os
import sys
import uuid
from argparse import ArgumentParser

import gevent
from locust import HttpUser, constant, events, runners, task
from locust.env import Environment

# A busy machine must not make workers go missing.
if "with-loss" not in sys.argv:
    runners.HEARTBEAT_LIVENESS = 120


class Visitor(HttpUser):
    wait_time = constant(0.25)

    def on_start(self) -> None:
        self.id = uuid.uuid4().hex
        self.visits = 0

    @task
    def visit(self) -> None:
        options = self.environment.parsed_options
        if not options.visits or self.visits < options.visits:
            self.visits += 1
            self.client.get(f"/{options.run_name}/{os.getpid()}/{self.id}", name="visit")


@events.init_command_line_parser.add_listener
def add_options(parser: ArgumentParser) -> None:
    parser.add_argument("--run-name", default="unnamed", include_in_web_ui=True)
    parser.add_argument("--visits", type=int, default=0, help="Quit after this number of requests from each user")


@events.init.add_listener
def on_init(environment: Environment, **_: object) -> None:
    if environment.web_ui:
        environment.web_ui.app.add_url_rule("/visits", "visits", lambda: str(environment.stats.total.num_requests))
    if environment.parsed_options.visits:
        gevent.spawn(quit_after_visits, environment)


def quit_after_visits(environment: Environment) -> None:
    options = environment.parsed_options
    while environment.stats.total.num_requests < options.visits * options.num_users:
        gevent.sleep(0.1)
    environment.runner.quit()


@events.quitting.add_listener
def print_total(environment: Environment, **_: object) -> None:
    print(f"The listener saw {environment.stats.total.num_requests} requests.", flush=True)
