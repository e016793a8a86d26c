"""Imported by each generated locustfile. It writes down all that the file can see, user by user."""

import gc
import hashlib
import json
import os
import random
import sys
import uuid

import gevent
from locust import __version__, events, stats
from locust.exception import StopUser
from locust.runners import MasterRunner, WorkerRunner

OTHER, SECURE, CLOSED, AUTHORITY = (os.environ[name] for name in ("OTHER", "SECURE", "CLOSED", "AUTHORITY"))
NOTES = os.open("notes.jsonl", os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def user():
    current = gevent.getcurrent()
    while current is not None and not hasattr(current, "probed"):
        parent = getattr(current, "spawning_greenlet", None)
        current = parent and parent()
    return current.probed if current is not None else None


def note(*what):
    who = user().id if user() else f"process {os.getpid()}"
    os.write(NOTES, json.dumps([who, *what], default=repr).encode() + b"\n")


def begin(self, seed, tasks):
    """The choices of a user must not depend on the order in which users run."""
    self.id, self.random, self.tasks_left = "user-" + uuid.uuid4().hex, random.Random(seed), tasks
    self.own = {"X-Tag": self.id}
    gevent.getcurrent().probed = self
    gevent.getcurrent().link(lambda _: self.environment.runner.send_message("done"))
    note("on_start", type(self).__name__)


def step(name):
    user().tasks_left -= 1
    if user().tasks_left < 0:
        raise StopUser()
    note("task", name)


def look(r):
    is_ok = r.status_code and r.ok  # It would raise the error, and the file could not handle that.
    seen = [r.status_code, r.reason, r.url, is_ok, r.encoding, list(r.headers.items()), r.cookies.get_dict(), r.links]
    seen += [hashlib.md5(r.content or b"-").hexdigest(), r.text[:60], [(it.status_code, it.url) for it in r.history]]
    if r.request:
        seen += [r.request.method, r.request.url, list(r.request.headers.items())]
    note("response", *seen, r.next and r.next.url, getattr(r, "error", None))


def send(*arguments, **named):
    """Notes a call that has reached the target, so that the report must count it."""
    try:
        response = user().client.request(*arguments, **named)
    except Exception as error:
        note("raised", error)
        raise
    except (gevent.Timeout, gevent.GreenletExit):
        note("sent")
        raise
    note("sent")
    return response


random.choice = lambda among: (user().random if user() else random.Random(0)).choice(among)


@events.init_command_line_parser.add_listener
def add_flags(parser):
    parser.add_argument("--color", default="none", env_var="LOCUST_COLOR")
    parser.add_argument("--rate", type=int, default=1)  # Hyperscale has such a flag too.
    parser.add_argument("--expected", type=int)


@events.init.add_listener
def init(environment, **_):
    options, runner, done = environment.parsed_options, environment.runner, []
    note("init", type(runner).__name__, options.color, options.rate)

    spawned = gevent.event.Event()
    events.spawning_complete.add_listener(lambda **_: spawned.set())

    def on_done(**_):
        done.append(1)
        if len(done) == options.expected:
            gevent.spawn(end)

    def end():
        # If Locust's master quits during its ramp, it sometimes fires the events of the stop twice.
        if isinstance(runner, MasterRunner):
            spawned.wait()
        runner.quit()

    if not isinstance(runner, WorkerRunner):
        runner.register_message("done", on_done)
    if isinstance(runner, MasterRunner) and "hyperscale_host" not in sys.modules:
        await_last_statistics(runner)


def await_last_statistics(master):
    """Locust's master listens for only 0.5 s after it quits, so on a busy machine it loses statistics."""
    stop_listening = master.greenlet.kill

    def stop_after_workers(**arguments):
        with gevent.Timeout(10, False):
            while len(master.clients) > 0:
                gevent.sleep(0.05)
        stop_listening(**arguments)

    master.greenlet.kill = stop_after_workers


@events.request.add_listener
def request(request_type, name, response_time, response_length, exception=None, context=None, url=None, **more):
    note("request", request_type, name, exception, response_length, context, url, response_time is None, sorted(more))


@events.user_error.add_listener
def user_error(user_instance, exception, **_):
    note("user_error", type(user_instance).__name__, exception)


for event in ("test_start", "test_stopping", "test_stop", "quitting"):
    getattr(events, event).add_listener(lambda event=event, **_: note(event))

if __version__.startswith("2.29."):
    # It writes its CSV files only at intervals, and not at the end. Timers fire in their order.
    stats.CSV_STATS_INTERVAL_SEC = 0.1
    events.quitting.add_listener(lambda **_: gevent.sleep(0.3))
    # With its version of gevent, a user can hang forever if urllib3 creates a pool while another one is collected.
    gc.disable()
