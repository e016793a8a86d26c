"""The checks that every protocol must pass. Each runs one VU in its own folder, and yields what went wrong."""

import json
import signal
import time
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from textwrap import shorten

from ..processes import Process, start_in, until
from ..reports import Json, workflow
from ..request_log import OUTPUT_FLAGS, Call, read_calls, read_last_errors
from .service import PASSWORDS, Arrival, Login, Service

LOGINS = [Login(user, password) for user, password in PASSWORDS.items()]
ROUNDS = 3
LIMIT_SECONDS = 120

# Long enough for an exponential backoff to grow.
OUTAGE_SECONDS = 3
RECOVERY_SECONDS = 2
# The test goes on for this long after the time for recovery, to show that the errors have really ended.
WATCH_SECONDS = 3


class DidNotRun(Exception):
    """Hyperscale refused the test, or did not finish it."""


def users_in_steps(service: Service, folder: Path) -> Iterator[str]:
    """Each user has their own steps."""
    test = {"workflows": {"w": workflow(alternating_steps(service, "steps"), iterations=ROUNDS)}}

    calls = finish(start(service, test, folder), folder)

    yield from failures(calls, folder)
    yield from wrong_arrivals(service, "steps", list(PASSWORDS))


def users_in_rows(service: Service, folder: Path) -> Iterator[str]:
    """The same steps take another user from a data row in each iteration."""
    steps = named_steps(service, "row", Login("${users.user}", "${users.password}"), "rows-${users.user}")
    test = {
        "data": {"users": {"values": [login.settings for login in LOGINS]}},
        "workflows": {"w": workflow(steps, iterations=ROUNDS * len(LOGINS))},
    }

    calls = finish(start(service, test, folder), folder)

    yield from failures(calls, folder)
    yield from wrong_arrivals(service, "rows", list(PASSWORDS))


def wrong_password(service: Service, folder: Path) -> Iterator[str]:
    """A wrong password neither borrows the session of the right one, nor breaks it."""
    login = LOGINS[0]
    steps = named_steps(service, "right", login, f"password-{login.user}")
    steps += named_steps(service, "wrong", Login(login.user, "not-the-one"), "password-wrong")

    calls = finish(start(service, {"workflows": {"w": workflow(steps, iterations=ROUNDS)}}, folder), folder)

    yield from failures([call for call in calls if call.step.startswith("right")], folder)
    if accepted := sum(call.step.startswith("wrong") and call.outcome == "ok" for call in calls):
        yield f"{accepted} calls with a wrong password succeeded"
    yield from wrong_arrivals(service, "password", [login.user])


def recovery(service: Service, folder: Path) -> Iterator[str]:
    """After an outage, all steps soon succeed again, and still under the right identity."""
    steps = alternating_steps(service, "recovery")
    load = {"vus": 1, "duration": "10m"}
    test = {"workflows": {"w": workflow([*steps, {"pause": "100ms"}], load=load, graceful_stop="15s")}}

    process = start(service, test, folder)
    try:
        until(
            "the sessions are in use",
            lambda: process.child.poll() is not None or arrivals_of(service, "recovery").total() > len(LOGINS),
            seconds=30,
        )
        failed_at = time.time()
        service.fail()
        time.sleep(OUTAGE_SECONDS)
        service.recover()
        recovered_at = time.time()
        time.sleep(RECOVERY_SECONDS + WATCH_SECONDS)
    finally:
        process.child.send_signal(signal.SIGINT)
        calls = finish(process, folder)

    # A client may wait instead of failing, but the outage must show as a gap between its successes.
    successes = [call.ended_at for call in calls if call.outcome == "ok" and call.step == steps[0]["name"]]
    if longest_gap(successes, failed_at, recovered_at) < OUTAGE_SECONDS / 2:
        yield "the calls went on during the outage, so the check shows nothing"

    errors = read_last_errors(folder)
    for name in (step["name"] for step in steps):
        if problem := recovery_problem([call for call in calls if call.step == name], recovered_at):
            yield f"step {name} {problem}; its last error: {errors.get(name, 'none')}"

    for arrival, count in arrivals_of(service, "recovery").items():
        if arrival.label != f"recovery-{arrival.user}":
            yield f"the server saw {count} calls `{arrival.label}` from {arrival.user}"


def recovery_problem(calls: list[Call], recovered_at: float) -> str | None:
    """Evaluates the calls of one step, which are in order."""
    deadline = recovered_at + RECOVERY_SECONDS
    if late := [call for call in calls if call.outcome != "ok" and call.ended_at > deadline]:
        return f"still failed {late[-1].ended_at - recovered_at:.1f} s after the recovery"

    # A call that hangs is not an error, but its latency would blame the server just as well.
    if not any(call.outcome == "ok" and recovered_at < call.ended_at <= deadline for call in calls):
        return f"did not succeed within {RECOVERY_SECONDS} s of the recovery"
    if calls[-1].ended_at <= deadline:
        return "succeeded after the recovery, but then stopped"
    return None


def longest_gap(times: list[float], start: float, end: float) -> float:
    edges = [start, *(moment for moment in times if start < moment < end), end]
    return max(later - earlier for earlier, later in pairwise(edges))


def alternating_steps(service: Service, check: str) -> list[Json]:
    return [step for login in LOGINS for step in named_steps(service, login.user, login, f"{check}-{login.user}")]


def named_steps(service: Service, name: str, login: Login, label: str) -> list[Json]:
    return [{"name": f"{name}-{number}", **step} for number, step in enumerate(service.steps(login, label), 1)]


def start(service: Service, test: Json, folder: Path) -> Process:
    folder.mkdir()
    for name, text in {"test.yaml": json.dumps(test, indent=1), **service.files()}.items():
        (folder / name).write_text(text)
    return start_in(folder, [service.runner.hyperscale, "run", "test.yaml", "--quiet", "--force", *OUTPUT_FLAGS])


def finish(process: Process, folder: Path) -> list[Call]:
    ending = process.wait(LIMIT_SECONDS)
    (folder / "output.txt").write_text(ending.output)

    calls = read_calls(folder)
    if ending.code is None or "panicked" in ending.output or not calls:
        raise DidNotRun(f"exit code {ending.code} after {len(calls)} calls: {shorten(ending.output, 400)}")
    return calls


def failures(calls: list[Call], folder: Path) -> Iterator[str]:
    errors = read_last_errors(folder)
    for step, count in Counter(call.step for call in calls if call.outcome != "ok").items():
        yield f"step {step} failed {count} times: {errors.get(step)}"


def arrivals_of(service: Service, check: str) -> Counter[Arrival]:
    return Counter(arrival for arrival in service.arrivals() if arrival.label.startswith(f"{check}-"))


def wrong_arrivals(service: Service, check: str, users: list[str]) -> Iterator[str]:
    expected = Counter({Arrival(user, f"{check}-{user}"): ROUNDS for user in users})
    seen = arrivals_of(service, check)
    for arrival in expected | seen:
        if seen[arrival] != expected[arrival]:
            yield f"the server saw {seen[arrival]} calls `{arrival.label}` from {arrival.user}, not {expected[arrival]}"
