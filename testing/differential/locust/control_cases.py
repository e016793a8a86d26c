"""Writes, from a seed, a locustfile that controls its own load. The files build on `tests/steps.py`."""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random

# Consecutive seeds take these in turn, so that a short range has them all.
DRIVERS = ("shape", "runner.start", "fixed", "shape", "runner.start", "shape", "quitting workers")
AWAITS_INTERRUPT = "The test is ready for Ctrl-C."
# At this spawn rate, every step is a single dispatch.
AT_ONCE = 100

HEAD = """import argparse, os, subprocess, urllib.request
from concurrent.futures import ThreadPoolExecutor
import gevent, requests
from locust import LoadTestShape, events
from steps import Progress, Visitor, finished_in_notes, is_worker, note
"""
SIDE_EFFECTS = {
    "requests": "requests.post(f'{TARGET}/effect/{name}')",
    "urllib": "urllib.request.urlopen(f'{TARGET}/effect/{name}').close()",
    "a subprocess": "subprocess.run(['curl', '-sSo', os.devnull, f'{TARGET}/effect/{name}'], check=True)",
}
FINISHED_USERS = {
    "statistics": "progress.finished_in_statistics()",
    "a file": "finished_in_notes()",
    "messages": "len(finished)",
    "a counter": "len(finished)",
}
COUNTER = """finished = []
Base.on_finish = lambda self: finished.append(self)
"""
MESSAGES = """finished = []
Base.on_finish = lambda self: self.environment.runner.send_message("done")
@events.init.add_listener
def count_messages(environment, **_):
    environment.runner.register_message("done", lambda msg, **_: finished.append(msg))
"""
TENANT = """TENANT = requests.post(f"{TARGET}/effect/tenant").text
"""
OPTION = """@events.init_command_line_parser.add_listener
def add_option(parser):
    parser.add_argument("--stage", default="default")
early_parser = argparse.ArgumentParser(add_help=False)
early_parser.add_argument("--stage")
EARLY_STAGE = early_parser.parse_known_args()[0].stage
"""
CHANGED_OPTION = """@events.test_start.add_listener
def change_option(environment, **_):
    if not is_worker(environment):
        environment.parsed_options.stage += "-changed"
"""
CONSTRUCTOR = """    accounts = []
    def __init__(self, environment):
        super().__init__(environment)
        number = len(self.accounts)
        self.accounts.append(self.client.post("/register"))
        note("user", type(self).__name__, "constructors that overlapped", len(self.accounts) - number - 1)
        if not is_worker(environment):
            note("user", type(self).__name__, "account", number)
"""
THREAD_POOL = """    def on_start(self):
        super().on_start()
        self.pool = ThreadPoolExecutor(2)
        list(self.pool.map(self.client.get, ["/pooled"] * 2))
"""
SHAPE = """class Shape(LoadTestShape):
    steps = {steps}
    position = -1
    def tick(self):
        is_last = self.position == len(self.steps) - 1
        if self.position >= 0:
            if {is_early}not progress.is_complete(with_statistics=is_last):
                return self.steps[self.position]
            note("event", "tick", self.get_current_user_count())
            progress.end_step()
        effect("step")
        if is_last:
            note("end")
            return None
        self.position += 1
        progress.expect(self.steps[self.position][0])
        return self.steps[self.position]
"""
CONTROLLER = """def control(runner):
    {body}
@events.init.add_listener
def start_control(environment, **_):
    if not is_worker(environment):
        progress.expect({users})
        gevent.spawn(control, environment.runner)
"""
LEAVING = """@events.init.add_listener
def quit_on_request(environment, runner, **_):
    def leave(msg, **_):
        if msg.data == runner.worker_index:
            gevent.spawn(runner.quit)
    runner.register_message("leave", leave)
"""
VERDICT = """@events.{event}.add_listener
def decide_in_{event}(environment, **_):
    total = environment.stats.total
    if {condition}:
        {action}
"""


@dataclass
class ControlCase:
    source: str = HEAD
    arguments: list[str] = field(default_factory=list)
    features: list[str] = field(default_factory=list)


@dataclass
class Step:
    users: int
    spawn_rate: int
    classes: list[str]


class ControlGenerator:
    def __init__(self, seed: int) -> None:
        self.random = Random(f"control {seed}")
        self.driver = DRIVERS[seed % len(DRIVERS)]
        self.case = ControlCase(arguments=["--headless", "--only-summary"], features=[self.driver])

        # Which users a quitting worker takes with it is predictable only if all users are alike.
        has_quitting_workers = self.driver == "quitting workers"
        self.processes = self.random.choice([2, 3] if has_quitting_workers else [0, 0, 0, 0, 1, 2, 2, 3])
        self.classes = ["Reader", "Buyer", "Admin"][: 1 if has_quitting_workers else self.random.randint(1, 3)]

    def generate(self, target: str) -> ControlCase:
        self.case.arguments += ["--host", target]
        if self.processes:
            self.case.features.append("--processes")
            self.case.arguments += ["--processes", str(self.processes)]

        effect = SIDE_EFFECTS[self.choose("side effects through", list(SIDE_EFFECTS))]
        self.write(f"TARGET = {target!r}\ndef effect(name):\n    {effect}\n")
        self.write_progress(self.write_users())
        self.write_verdicts()

        if self.driver == "shape":
            self.write_shape()
        elif self.driver == "quitting workers":
            self.write_quitting_workers()
        else:
            self.write_starts()
        return self.case

    def write(self, source: str) -> None:
        self.case.source += f"\n{source}"

    def has(self, feature: str, probability: float) -> bool:
        is_chosen = self.random.random() < probability
        if is_chosen:
            self.case.features.append(feature)
        return is_chosen

    def choose(self, feature: str, variants: list[str]) -> str:
        variant = self.random.choice(variants)
        self.case.features.append(f"{feature} {variant}")
        return variant

    def write_query(self) -> str:
        """Writes the state that must reach the users, and returns an expression that sends it to the target."""
        fields = []
        if self.has("side effect at import", 0.4):
            self.write(TENANT)
            fields.append("tenant=TENANT")
        if self.has("custom option", 0.5):
            self.write(OPTION)
            self.case.arguments += ["--stage", "test"]
            fields += ["early=EARLY_STAGE", "stage=self.environment.parsed_options.stage"]
            if self.has("option changed by the master", 0.5):
                self.write(CHANGED_OPTION)
        return f"dict({', '.join(fields)})"

    def write_users(self) -> int:
        """Returns the number of requests that each user sends."""
        query = self.write_query()
        self.write(f"class Base(Visitor):\n    abstract = True\n    def query(self):\n        return {query}\n")

        visits = self.random.randint(1, 3)
        requests = visits
        if self.has("constructor", 0.3):
            self.write(CONSTRUCTOR)
            requests += 1
        if self.has("thread pool", 0.15):
            self.write(THREAD_POOL)
            requests += 2

        for name in self.classes:
            paths = [*self.random.choices(["ok", "fail", "raise"], [5, 2, 1], k=visits - 1), "last"]
            proportion = "fixed_count" if name == "Admin" and self.has("fixed_count", 0.5) else "weight"
            self.write(f"class {name}(Base):\n    {proportion} = {self.random.randint(1, 3)}\n    paths = {paths}\n")
        return requests

    def write_progress(self, requests_per_user: int) -> None:
        source = self.choose("reacts to", ["statistics", "a file", "messages" if self.processes else "a counter"])
        self.write({"messages": MESSAGES, "a counter": COUNTER}.get(source, ""))
        self.write(f"progress = Progress({requests_per_user}, lambda: {FINISHED_USERS[source]})\n")

    def write_verdicts(self) -> None:
        if self.has("--exit-code-on-error", 0.3):
            self.case.arguments += ["--exit-code-on-error", self.random.choice(["0", "7"])]

        for event in ("test_stop", "quitting"):
            if not self.has(f"verdict in {event}", 0.4):
                continue
            rule = self.random.choice(["total.fail_ratio > 0.1", "total.num_requests > 6", "total.num_requests"])
            condition = f"not is_worker(environment) and {rule}"
            if self.processes and self.has("verdict on workers", 0.2):
                condition = "is_worker(environment)"
            action = f"environment.process_exit_code = {self.random.choice([0, 1, 3, 42])}"
            if self.has("listener that raises", 0.2):
                action = "raise ValueError('raised by a listener')"
            self.write(VERDICT.format(event=event, condition=condition, action=action))

    def steps(self, count: int) -> list[Step]:
        user_counts = self.random.sample(range(1, 8), count)
        if count > 1 and self.has("zero users", 0.4):
            user_counts[self.random.randrange(count)] = 0

        # On a worker, the next dispatch would kill a constructor that is still waiting for its response.
        can_ramp = not (self.processes and "constructor" in self.case.features)
        rates = [3, 5, AT_ONCE, AT_ONCE] if can_ramp else [AT_ONCE]
        steps = [Step(users, self.random.choice(rates), []) for users in user_counts]

        # A class with a fixed count cannot fill a step by itself.
        can_select = count > 1 and len(self.classes) > 1 and "fixed_count" not in self.case.features
        if can_select and self.has("user_classes", 0.5):
            for step in steps:
                step.classes = self.random.sample(self.classes, self.random.randint(0, 2))
        return steps

    def write_shape(self) -> None:
        ticks = []
        for step in self.steps(self.random.randint(2, 4)):
            classes = f", [{', '.join(step.classes)}]" if step.classes else ""
            ticks.append(f"({step.users}, {step.spawn_rate}{classes})")

        is_early = "self.get_run_time() < 1.5 * (self.position + 1) or " if self.has("timed steps", 0.3) else ""
        self.write(SHAPE.format(steps=f"[{', '.join(ticks)}]", is_early=is_early))

    def write_starts(self) -> None:
        first, *later = self.steps(1 if self.driver == "fixed" else self.random.randint(2, 4))
        body = [line for step in later for line in (*finish_step(with_statistics=False), *start_step(step))]
        body += finish_step(with_statistics=True)

        if later and self.has("second run", 0.25):
            body += [f"progress.stop_run({self.processes})", *start_step(self.steps(1)[0])]
            body += finish_step(with_statistics=True)

        ending = f"print({AWAITS_INTERRUPT!r}, flush=True)" if self.has("Ctrl-C", 0.25) else "runner.quit()"
        self.write_controller(first, [*body, "note('end')", ending])

    def write_quitting_workers(self) -> None:
        """The master moves the users of a worker that quits to the other workers, and quits after the last one."""
        users = 6  # Two and three workers both get equal parts.
        first, second = self.random.sample(range(self.processes), 2)

        body = finish_step(with_statistics=True)
        body.append(f"progress.expect({users}, replaced={users // self.processes})")
        body += [f"runner.send_message('leave', {first})", *finish_step(with_statistics=True)]

        # Locust moves users only once, because its dispatcher then stays marked as busy. That looks unintended, so a
        # second worker quits only if it is the last.
        has_last_quit = self.processes == 2 and self.has("last worker quits", 0.7)
        ending = f"runner.send_message('leave', {second})" if has_last_quit else "runner.quit()"
        self.write(LEAVING)
        self.write_controller(Step(users, AT_ONCE, []), [*body, "note('end')", ending])

    def write_controller(self, first: Step, body: list[str]) -> None:
        self.case.arguments += ["-u", str(first.users), "-r", str(first.spawn_rate)]
        if self.has("--run-time", 0.5):
            self.case.arguments += ["-t", "10m"]
        self.write(CONTROLLER.format(users=first.users, body="\n    ".join(body)))


def start_step(step: Step) -> list[str]:
    classes = f", user_classes=[{', '.join(step.classes)}]" if step.classes else ""
    return [f"progress.expect({step.users})", f"runner.start({step.users}, {step.spawn_rate}{classes})"]


def finish_step(*, with_statistics: bool) -> list[str]:
    return [f"progress.finish_step(with_statistics={with_statistics})", "effect('step')"]
