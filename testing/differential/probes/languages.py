"""Writes a case as a YAML test, a k6 script, or a locustfile. Each request names its user."""

import json
from string import Template

from ..verdicts.case import Json, ms
from ..verdicts.journeys.languages import WrittenTest
from .case import FAILED_ALLOWED, LATENCY_LIMIT, SLOW_ALLOWED, SLOW_STEP_LIMIT, Case

POLLERS = 2
PERCENTILE = round(100 * (1 - SLOW_ALLOWED))

K6_SCRIPT = Template("""\
import http from 'k6/http';
import { sleep } from 'k6';

export const options = $options;

export function poll() {
  http.get('$url/poll?user=' + __VU, { tags: { name: 'poll' } });
}

export function shop() {
  for (const name of $steps) {
    http.get('$url/' + name + '?user=' + __VU, { tags: { name } });
  }
  if ($think_time) sleep($think_time);
}
""")

LOCUSTFILE = Template("""\
import itertools

from locust import HttpUser, constant, task

numbers = itertools.count(1)


class Base(HttpUser):
    abstract = True
    host = "$url"

    def on_start(self):
        self.number = next(numbers)


class Shop(Base):
    wait_time = constant($think_time)

    @task
    def shop(self):
        for name in $steps:
            self.client.get(f"/{name}?user={self.number}", name=name)
""")

LOCUST_POLLER = f"""

class Poller(Base):
    fixed_count = {POLLERS}

    @task
    def poll(self):
        self.client.get(f"/poll?user={{self.number}}", name="poll")
"""


def write_test(case: Case, url: str) -> WrittenTest:
    writers = {"yaml": yaml_test, "k6": k6_script, "locust": locustfile}
    return writers[case.language](case, url)


def steps_of(case: Case) -> list[str]:
    return [*case.pages, "report"] if case.feature == "slow step" else list(case.pages)


def thresholds(case: Case, workflow: str, step_filter: str) -> list[str]:
    """`step_filter` selects a step if its name is appended."""
    scope = f"{{workflow={workflow}}}" if case.feature == "long poll" else ""
    failed = f"failed{scope} < {FAILED_ALLOWED:.0%}"
    if case.feature != "slow step":
        return [f"latency.p{PERCENTILE}{scope} < {ms(LATENCY_LIMIT)}", failed]

    pages = [f"latency.p{PERCENTILE}{{{step_filter}{page}}} < {ms(LATENCY_LIMIT)}" for page in case.pages]
    return [*pages, failed, f"latency.max{{{step_filter}report}} < {ms(SLOW_STEP_LIMIT)}"]


def yaml_test(case: Case, url: str) -> WrittenTest:
    def workflow(users: int, steps: list[Json]) -> Json:
        load = {"vus": users, "duration": ms(case.duration)}
        return {"load": load, "graceful_stop": ms(case.graceful_stop), "steps": steps}

    steps: list[Json] = [{"name": name, "get": f"/{name}?user=${{vu.id}}"} for name in steps_of(case)]
    if case.think_time:
        steps.append({"pause": ms(case.think_time)})
    workflows = {"shop": workflow(case.users, steps)}
    if case.feature == "long poll":
        workflows["poll"] = workflow(POLLERS, [{"name": "poll", "get": "/poll?user=${vu.id}", "timeout": "60s"}])

    test = {"target": url, "workflows": workflows, "thresholds": thresholds(case, "shop", "step=shop/")}
    return WrittenTest("test.yaml", json.dumps(test, indent=2), [])


def k6_script(case: Case, url: str) -> WrittenTest:
    def scenario(name: str, users: int) -> Json:
        times = {"duration": ms(case.duration), "gracefulStop": ms(case.graceful_stop)}
        return {"executor": "constant-vus", "exec": name, "vus": users, **times}

    scenarios = {"shop": scenario("shop", case.users)}
    latency = [f"p({PERCENTILE})<{LATENCY_LIMIT * 1000:.0f}"]
    limits = {"http_req_failed": [f"rate<{FAILED_ALLOWED}"]}
    if case.feature == "long poll":
        scenarios["poll"] = scenario("poll", POLLERS)
        limits["http_req_duration{scenario:shop}"] = latency
    elif case.feature == "slow step":
        limits |= {f"http_req_duration{{name:{page}}}": latency for page in case.pages}
        limits["http_req_duration{name:report}"] = [f"max<{SLOW_STEP_LIMIT * 1000}"]
    else:
        limits["http_req_duration"] = latency

    options = json.dumps({"scenarios": scenarios, "thresholds": limits}, indent=2)
    text = K6_SCRIPT.substitute(url=url, options=options, steps=json.dumps(steps_of(case)), think_time=case.think_time)
    return WrittenTest("test.js", text, [])


def locustfile(case: Case, url: str) -> WrittenTest:
    text = LOCUSTFILE.substitute(url=url, steps=json.dumps(steps_of(case)), think_time=case.think_time)
    users = case.users
    if case.feature == "long poll":
        text += LOCUST_POLLER
        users += POLLERS

    # Each Python process would number its users from 1.
    flags = ["--cores=1", f"--vus={users}", f"--spawn-rate={users}", f"--duration={case.duration}s"]
    flags += [f"--threshold={threshold}" for threshold in thresholds(case, "Shop", "name=")]
    return WrittenTest("locustfile.py", text, [*flags, "--", f"--stop-timeout={case.graceful_stop}"])
