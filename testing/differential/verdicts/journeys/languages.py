"""Writes a journey as a YAML test, a k6 script, or a locustfile. Each request names its VU and its iteration."""

import json
import math
from dataclasses import dataclass
from string import Template

from ..case import Json, Threshold, ms
from .case import Journey

RETRY: Json = {"times": 3, "backoff": "10ms"}
# This pause lets the other VUs connect, so that the first message has a receiver.
JOIN_PAUSE = 0.3

K6_SCRIPT = Template("""\
import http from 'k6/http';
import { sleep } from 'k6';

export const options = $options;
let needsLogin = $has_login;

function send(method, name) {
  const url = '$url/' + name + '?vu=' + __VU + '&iteration=' + __ITER;
  return http.request(method, url, null, { timeout: '${timeout}s', tags: { name } });
}

export function listen() {
  http.get('$url/listen');
}

export function shop() {
  if (needsLogin) needsLogin = send('POST', 'login').status !== 200;
  if (!needsLogin) {
    $steps
  }
  sleep($pause);
}
""")

LOCUSTFILE = Template("""\
import itertools
import time

from locust import HttpUser, constant, task
from locust.exception import StopUser

numbers = itertools.count(1)


class Shop(HttpUser):
    host = "$url"
    wait_time = constant($pause)

    def send(self, method, name):
        url = f"/{name}?vu={self.number}&iteration={self.iteration}"
        return self.client.request(method, url, name=name, timeout=$timeout)

    def on_start(self):
        self.number = next(numbers)
        self.iteration = 0
        if $has_login and not self.send("POST", "login").ok:
            raise StopUser()

    @task
    def shop(self):
        self.iteration += 1
        $steps
""")

LOCUST_LISTENER = Template("""

class Listener(HttpUser):
    host = "$url"
    fixed_count = $count

    @task
    def listen(self):
        self.client.get("/listen")
""")


@dataclass(frozen=True)
class WrittenTest:
    file_name: str
    text: str
    flags: list[str]


def write_test(journey: Journey, url: str) -> WrittenTest:
    writers = {"yaml": yaml_test, "k6": k6_script, "locust": locustfile}
    return writers[journey.language](journey, url)


def shared_flags(journey: Journey) -> list[str]:
    # Each core has its own shared token and its own Python process, which the log could not tell apart.
    return ["--cores=1", f"--warmup={journey.warmup}s"] if journey.warmup else ["--cores=1"]


def expression(journey: Journey, threshold: Threshold) -> str:
    """Returns the threshold as the summary names it."""
    if journey.language == "k6":
        return ": ".join(k6_threshold(journey, threshold))
    if threshold.metric == "delivery":
        return f"{journey.chat}_delivery.{threshold.aggregate} < {ms(threshold.limit)}"

    filters = [f"status={threshold.status}"] if threshold.status else []
    if journey.listeners:
        filters.append("workflow=Shop" if journey.language == "locust" else "workflow=shop")
    metric, condition = threshold.expression.split(" ", 1)
    return f"{metric}{in_braces(filters)} {condition}"


def in_braces(filters: list[str]) -> str:
    return "{" + ",".join(filters) + "}" if filters else ""


def yaml_test(journey: Journey, url: str) -> WrittenTest:
    defaults: Json = {"timeout": ms(journey.timeout)}
    if journey.oauth:
        is_shared = journey.oauth == "shared"
        client = {"client_id": "shared" if is_shared else "${vu.id}", "client_secret": "example-secret"}
        defaults["auth"] = {"oauth2": {"token_url": "/token", "shared": is_shared, "client_auth": "body", **client}}

    shop: Json = {"load": yaml_load(journey), "graceful_stop": ms(journey.graceful_stop), "steps": yaml_steps(journey)}
    if each_vu := yaml_each_vu(journey):
        shop["each_vu"] = each_vu

    workflows = {"shop": shop}
    if journey.listeners:
        workflows["listen"] = {
            "load": {"vus": journey.listeners, "duration": ms(journey.duration)},
            "graceful_stop": "0s",
            "steps": [{"get": "/listen", "auth": "none", "timeout": "30s"}],
        }

    thresholds = [expression(journey, threshold) for threshold in journey.thresholds]
    test = {"target": url, "defaults": defaults, "workflows": workflows, "thresholds": thresholds}
    return WrittenTest("test.yaml", json.dumps(test, indent=2), shared_flags(journey))


def yaml_load(journey: Journey) -> Json:
    if journey.rate:
        return {"rate": f"{journey.rate}/s", "duration": ms(journey.duration)}
    if journey.has_ramp:
        stages = [{"to": journey.vus, "over": "1s"}, {"hold": ms(journey.duration - 1)}]
        return {"start_vus": math.ceil(journey.vus / 2), "stages": stages}
    return {"vus": journey.vus, "duration": ms(journey.duration)}


def yaml_each_vu(journey: Journey) -> Json:
    setup: list[Json] = [{"name": "login", "post": "/login?vu=${vu.id}"}] if journey.has_login else []
    if not journey.chat:
        return {"setup": setup} if setup else {}

    setup += [{"name": "connect", journey.chat: {"connect": "/?vu=${vu.id}"}}, {"pause": ms(JOIN_PAUSE)}]
    return {"setup": setup, "teardown": [{"name": "close", journey.chat: {"close": True}}]}


def yaml_steps(journey: Journey) -> list[Json]:
    query = "vu=${vu.id}&iteration=${vu.iteration}"
    steps: list[Json] = [{"name": name, "get": f"/{name}?{query}"} for name in journey.steps]
    if journey.retry == "step":
        steps = [{**step, "retry": RETRY} for step in steps]
    if journey.think_time:
        steps.insert(1, {"pause": ms(journey.think_time)})
    if journey.retry == "group":
        steps = [{"group": {"name": "visit", "steps": steps}, "retry": RETRY}]

    if journey.chat == "socketio":
        steps.insert(0, {"name": "say", "socketio": {"emit": "say", "data": "hello ${stamp()}", "ack": True}})
    elif journey.chat == "websocket":
        steps.insert(0, {"name": "say", "websocket": {"send": "hello ${stamp()}", "expect": "accepted"}})
    return [*steps, {"pause": ms(journey.pause)}]


def k6_script(journey: Journey, url: str) -> WrittenTest:
    scenarios = {"shop": {"exec": "shop", "gracefulStop": ms(journey.graceful_stop), **k6_load(journey)}}
    if journey.listeners:
        load = {"executor": "constant-vus", "vus": journey.listeners, "duration": ms(journey.duration)}
        scenarios["listen"] = {"exec": "listen", "gracefulStop": "0s", **load}

    conditions = [k6_threshold(journey, threshold) for threshold in journey.thresholds]
    options = {"scenarios": scenarios, "thresholds": {metric: [condition] for metric, condition in conditions}}

    steps = [f"send('GET', '{name}');" for name in journey.steps]
    if journey.think_time:
        steps.insert(1, f"sleep({journey.think_time});")

    text = K6_SCRIPT.substitute(
        url=url,
        options=json.dumps(options, indent=2),
        has_login=json.dumps(journey.has_login),
        timeout=journey.timeout,
        steps="\n    ".join(steps),
        pause=journey.pause,
    )
    return WrittenTest("test.js", text, shared_flags(journey))


def k6_load(journey: Journey) -> Json:
    if journey.rate:
        vus = {"preAllocatedVUs": journey.rate, "maxVUs": journey.rate * (journey.duration + 1)}
        return {"executor": "constant-arrival-rate", "rate": journey.rate, "duration": ms(journey.duration), **vus}
    if journey.has_ramp:
        stages = [{"target": journey.vus, "duration": ms(seconds)} for seconds in (1, journey.duration - 1)]
        return {"executor": "ramping-vus", "startVUs": math.ceil(journey.vus / 2), "stages": stages}
    return {"executor": "constant-vus", "vus": journey.vus, "duration": ms(journey.duration)}


def k6_threshold(journey: Journey, threshold: Threshold) -> tuple[str, str]:
    """Returns the metric and the condition."""
    filters = [f"status:{threshold.status}"] if threshold.status else []
    if journey.listeners:
        filters.append("scenario:shop")
    tags = in_braces(filters)

    if threshold.metric == "latency":
        aggregate = {"p90": "p(90)", "p95": "p(95)"}.get(threshold.aggregate, threshold.aggregate)
        return f"http_req_duration{tags}", f"{aggregate}<{round(threshold.limit * 1000)}"
    if threshold.metric == "failed":
        return f"http_req_failed{tags}", f"rate<{threshold.limit}"
    return f"http_reqs{tags}", f"count<{threshold.limit}"


def locustfile(journey: Journey, url: str) -> WrittenTest:
    steps = [f'self.send("GET", "{name}")' for name in journey.steps]
    if journey.think_time:
        steps.insert(1, f"time.sleep({journey.think_time})")

    text = LOCUSTFILE.substitute(
        url=url,
        has_login=journey.has_login,
        timeout=journey.timeout,
        steps="\n        ".join(steps),
        pause=journey.pause,
    )
    if journey.listeners:
        text += LOCUST_LISTENER.substitute(url=url, count=journey.listeners)

    flags = [*shared_flags(journey), f"--duration={journey.duration}s"]
    flags.append(f"--rate={journey.rate}/s" if journey.rate else f"--vus={journey.vus + journey.listeners}")
    if journey.has_ramp:
        flags.append(f"--spawn-rate={math.ceil(journey.vus / 2) + journey.listeners}")
    flags += [f"--threshold={expression(journey, threshold)}" for threshold in journey.thresholds]
    return WrittenTest("locustfile.py", text, [*flags, "--", f"--stop-timeout={journey.graceful_stop}"])
