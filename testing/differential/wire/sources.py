"""Writes a case as a k6 script, as a YAML test, and as a locustfile."""

import json
import textwrap

from ..reports import Json
from .case import (
    TIMEOUT_SECONDS,
    ArrivalRate,
    Case,
    ConstantVus,
    Limits,
    Load,
    Pause,
    PerVuIterations,
    RampingVus,
    Reuse,
    Send,
    Setup,
    SharedIterations,
)

BODY = "item=1"

SCRIPT = """import http from 'k6/http';
import { sleep } from 'k6';

export const options = %(options)s;

export default function () {
  const headers = { %(headers)s };
%(steps)s
}
"""

LOCUSTFILE = """import itertools
import time

import gevent
from locust import %(user)s, task
from locust.exception import StopUser

numbers = itertools.count(1)
finished = itertools.count(1)


class Visitor(%(user)s):
    host = %(url)r

    @task
    def visit(self):
        vu = next(numbers)
        headers = %(headers)r
        for iteration in range(%(iterations)d):
%(steps)s

        if next(finished) == %(vus)d:
            gevent.spawn(self.environment.runner.quit)
        raise StopUser()
"""


def milliseconds(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def paths(send: Send, step: int, vu: str, iteration: str) -> list[str]:
    """Returns the path of each request. `vu` and `iteration` are placeholders in the language of the test."""
    return [f"/{send.page}?vu={vu}&iteration={iteration}&step={step}&part={part}" for part in range(send.count)]


def write_script(case: Case, url: str) -> str:
    thresholds = {"http_req_failed": ["rate<0.01"]}
    if case.max_latency:
        thresholds["http_req_duration"] = [f"p(95)<{case.max_latency * 1000:.0f}"]
    options = {
        "scenarios": {"visit": script_scenario(case.load)},
        "thresholds": thresholds,
        "insecureSkipTLSVerify": case.setup.has_http2,
        "noConnectionReuse": case.reuse is Reuse.NEVER,
        "noVUConnectionReuse": case.reuse is Reuse.WITHIN_ITERATION,
    }

    headers = []
    if case.reuse is Reuse.CLOSE_HEADER:
        headers.append("Connection: 'close'")
    if case.setup is Setup.NGINX_ACCOUNTS:
        headers.append("Authorization: `Bearer user-${__VU}`")

    steps = [
        f"  sleep({step.seconds});" if isinstance(step, Pause) else f"  {script_call(step, position, url)};"
        for position, step in enumerate(case.steps)
    ]
    return SCRIPT % {"options": json.dumps(options, indent=2), "headers": ", ".join(headers), "steps": "\n".join(steps)}


def script_call(send: Send, step: int, url: str) -> str:
    body = repr(BODY) if send.method == "POST" else "null"
    timeout = f", timeout: '{milliseconds(TIMEOUT_SECONDS)}'" if send.page == "hang" else ""
    parameters = f"{{ headers, tags: {{ name: 'step {step}' }}{timeout} }}"
    requests = [
        f"'{send.method}', `{url}{path}`, {body}, {parameters}" for path in paths(send, step, "${__VU}", "${__ITER}")
    ]

    if send.count == 1:
        return f"http.request({requests[0]})"
    return f"http.batch([{', '.join(f'[{request}]' for request in requests)}])"


def script_scenario(load: Load) -> Json:
    if isinstance(load, ConstantVus):
        return {"executor": "constant-vus", "vus": load.vus, "duration": f"{load.seconds}s"}
    if isinstance(load, RampingVus):
        stages = [{"target": stage.target, "duration": f"{stage.seconds}s"} for stage in load.stages]
        grace = {"gracefulStop": "0s", "gracefulRampDown": "0s"} if load.interrupts_iterations else {}
        return {"executor": "ramping-vus", "startVUs": load.start, "stages": stages, **grace}
    if isinstance(load, PerVuIterations):
        return {"executor": "per-vu-iterations", "vus": load.vus, "iterations": load.iterations}
    if isinstance(load, SharedIterations):
        return {"executor": "shared-iterations", "vus": load.vus, "iterations": load.total}
    if load.end_rate is None:
        rate = {"rate": load.rate, "duration": f"{load.seconds}s"}
        return {"executor": "constant-arrival-rate", "preAllocatedVUs": load.vus, **rate}

    ramp = {"startRate": load.rate, "stages": [{"target": load.end_rate, "duration": f"{load.seconds}s"}]}
    return {"executor": "ramping-arrival-rate", "preAllocatedVUs": load.vus, **ramp}


def yaml_thresholds(case: Case) -> list[str]:
    latency = [f"latency.p95 < {milliseconds(case.max_latency)}"] if case.max_latency else []
    return ["failed < 1%", *latency]


def write_yaml(case: Case, url: str) -> str:
    steps = [
        {"pause": milliseconds(step.seconds)} if isinstance(step, Pause) else yaml_step(case, step, position)
        for position, step in enumerate(case.steps)
    ]
    if case.reuse is Reuse.WITHIN_ITERATION:
        steps.append({"clear": "connections"})

    workflow: Json = {"load": yaml_load(case.load), "steps": steps}
    if case.interrupts_iterations:
        workflow["graceful_stop"] = "0s"

    defaults: Json = {"http": yaml_http_settings(case)}
    if case.setup.has_http2:
        defaults["tls"] = {"insecure": True}

    test = {"target": url, "defaults": defaults, "workflows": {"visit": workflow}, "thresholds": yaml_thresholds(case)}
    if case.setup is Setup.NGINX_ACCOUNTS and case.has_arrival_rate:
        test["data"] = {"accounts": {"values": [{"id": vu} for vu in range(1, case.load.vus + 1)]}}
    return json.dumps(test, indent=1)  # JSON is YAML too.


def yaml_step(case: Case, send: Send, step: int) -> Json:
    headers = {}
    if case.reuse is Reuse.CLOSE_HEADER:
        headers["connection"] = "close"
    if case.setup is Setup.NGINX_ACCOUNTS:
        # With an arrival rate, a few VUs run all iterations of a YAML test, so each iteration takes the next row.
        headers["authorization"] = "Bearer user-${accounts.id}" if case.has_arrival_rate else "Bearer user-${vu.id}"

    settings: Json = {"headers": headers} if headers else {}
    if send.method == "POST":
        settings["text"] = BODY
    if send.page == "hang":
        settings["timeout"] = milliseconds(TIMEOUT_SECONDS)

    requests = [
        {"name": f"step-{step}-{part}", send.method.lower(): path, **settings}
        for part, path in enumerate(paths(send, step, "${vu.id}", "${vu.iteration}"))
    ]
    return requests[0] if send.count == 1 else {"parallel": requests}


def yaml_http_settings(case: Case) -> Json:
    limits = case.limits or Limits()
    settings: Json = {}
    if max_requests := 1 if case.reuse is Reuse.NEVER else limits.max_requests:
        settings["max_requests"] = max_requests
    if limits.idle:
        settings["idle"] = milliseconds(limits.idle)
    if limits.max_age:
        settings["max_age"] = milliseconds(limits.max_age)

    if limits.pool_size:
        settings |= {"connections": "pool", "pool_size": limits.pool_size}
    elif isinstance(case.load, ArrivalRate) and case.load.yaml_key == "min_connections":
        settings["min_connections"] = case.load.vus
    return settings


def yaml_load(load: Load) -> Json:
    if isinstance(load, ConstantVus):
        return {"vus": load.vus, "duration": f"{load.seconds}s"}
    if isinstance(load, RampingVus):
        stages = [{"to": stage.target, "over": f"{stage.seconds}s"} for stage in load.stages]
        grace = {"graceful_ramp_down": "0s"} if load.interrupts_iterations else {}
        return {"start_vus": load.start, "stages": stages, **grace}
    if isinstance(load, PerVuIterations):
        return {"vus": load.vus, "iterations": load.iterations}
    if isinstance(load, SharedIterations):
        return {"vus": load.vus, "total": load.total}

    max_vus = {"max_vus": load.vus} if load.yaml_key == "max_vus" else {}
    if load.end_rate is None:
        return {"rate": f"{load.rate}/s", "duration": f"{load.seconds}s", **max_vus}
    stages = [{"to": f"{load.end_rate}/s", "over": f"{load.seconds}s"}]
    return {"start_rate": f"{load.rate}/s", "stages": stages, **max_vus}


def write_locustfile(case: Case, url: str) -> str:
    assert isinstance(case.load, PerVuIterations)
    steps = [
        f"time.sleep({step.seconds})" if isinstance(step, Pause) else locust_call(step, position)
        for position, step in enumerate(case.steps)
    ]
    if case.reuse is Reuse.WITHIN_ITERATION:
        steps.append("self.client.client.close()")

    return LOCUSTFILE % {
        "user": case.locust_user,
        "url": url,
        "headers": {"Connection": "close"} if case.reuse in (Reuse.NEVER, Reuse.CLOSE_HEADER) else {},
        "vus": case.load.vus,
        "iterations": case.load.iterations,
        "steps": textwrap.indent("\n".join(steps), " " * 12),
    }


def locust_call(send: Send, step: int) -> str:
    [path] = paths(send, step, "{vu}", "{iteration}")
    body = f", data={BODY!r}" if send.method == "POST" else ""
    timeout = f", timeout={TIMEOUT_SECONDS}" if send.page == "hang" else ""
    return f"self.client.request({send.method!r}, f{path!r}, name='step {step}', headers=dict(headers){body}{timeout})"
