"""Writes a case as a YAML test, a k6 script, or a locustfile. The path of a request is the name of its step."""

import json
from string import Template

from ..verdicts.case import Json, ms
from ..verdicts.journeys.languages import WrittenTest
from .case import FAILED_ALLOWED, SLOW_ALLOWED, Case, Unit, Workflow, ticks

PERCENTILE = round(100 * (1 - SLOW_ALLOWED))
GRACEFUL_STOP = 4
MAX_VUS = 600

K6_HEAD = Template("""\
import http from 'k6/http';
import { sleep } from 'k6';

export const options = $options;
""")

K6_FUNCTION = Template("""
export function $name() {
  for (const name of $steps) {
    http.get('$url/' + name, { tags: { name }, timeout: '$timeout' });
  }
  if ($think_time) sleep($think_time);
}
""")

LOCUSTFILE = Template("""\
from locust import HttpUser, LoadTestShape, constant, task

USERS_BY_SECOND = $users


class Shop(HttpUser):
    host = "$url"
    wait_time = constant($think_time)

    @task
    def shop(self):
        for name in $steps:
            self.client.get(f"/{name}", name=name, timeout=$timeout)


class Shape(LoadTestShape):
    def tick(self):
        second = int(self.get_run_time())
        return (USERS_BY_SECOND[second], 1000) if second < len(USERS_BY_SECOND) else None
""")


def write_test(case: Case, url: str) -> WrittenTest:
    writers = {"yaml": yaml_test, "k6": k6_script, "locust": locustfile}
    return writers[case.language](case, url)


def thresholds(case: Case) -> list[str]:
    if case.latency_limit is None:
        return []
    return [f"latency.p{PERCENTILE} < {ms(case.latency_limit)}", f"failed < {FAILED_ALLOWED:.0%}"]


def yaml_test(case: Case, url: str) -> WrittenTest:
    workflows = {}
    for workflow in case.workflows:
        steps: list[Json] = [{"name": name, "get": f"/{name}", "timeout": ms(case.timeout)} for name in workflow.steps]
        if workflow.think_time:
            steps.append({"pause": ms(workflow.think_time)})
        load = yaml_load(workflow, case.duration)
        workflows[workflow.name] = {"load": load, "graceful_stop": ms(GRACEFUL_STOP), "steps": steps}

    test: Json = {"target": url, "workflows": workflows}
    if thresholds(case):
        test["thresholds"] = thresholds(case)
    return WrittenTest("test.yaml", json.dumps(test, indent=2), [])


def yaml_load(workflow: Workflow, duration: int) -> Json:
    if workflow.unit == Unit.VUS:
        if workflow.is_constant:
            return {"vus": workflow.start, "duration": f"{duration}s"}
        stages = [{"to": stage.to, "over": f"{stage.seconds}s"} for stage in workflow.stages]
        return {"start_vus": workflow.start, "stages": stages}

    if workflow.is_constant:
        return {"rate": f"{workflow.start}/s", "duration": f"{duration}s", "max_vus": MAX_VUS}
    stages = [{"to": f"{stage.to}/s", "over": f"{stage.seconds}s"} for stage in workflow.stages]
    return {"start_rate": f"{workflow.start}/s", "stages": stages, "max_vus": MAX_VUS}


def k6_script(case: Case, url: str) -> WrittenTest:
    scenarios = {
        workflow.name: {"exec": workflow.name, "gracefulStop": ms(GRACEFUL_STOP), **k6_load(workflow, case.duration)}
        for workflow in case.workflows
    }
    options: Json = {"scenarios": scenarios}
    if case.latency_limit is not None:
        options["thresholds"] = {
            "http_req_duration": [f"p({PERCENTILE})<{case.latency_limit * 1000:.0f}"],
            "http_req_failed": [f"rate<{FAILED_ALLOWED}"],
        }

    text = K6_HEAD.substitute(options=json.dumps(options, indent=2))
    for flow in case.workflows:
        text += K6_FUNCTION.substitute(
            name=flow.name, steps=json.dumps(flow.steps), url=url, timeout=ms(case.timeout), think_time=flow.think_time
        )
    return WrittenTest("test.js", text, [])


def k6_load(workflow: Workflow, duration: int) -> Json:
    stages = [{"target": stage.to, "duration": f"{stage.seconds}s"} for stage in workflow.stages]
    if workflow.unit == Unit.VUS:
        if workflow.is_constant:
            return {"executor": "constant-vus", "vus": workflow.start, "duration": f"{duration}s"}
        return {"executor": "ramping-vus", "startVUs": workflow.start, "stages": stages}

    vus = {"preAllocatedVUs": 50, "maxVUs": MAX_VUS}
    if workflow.is_constant:
        return {"executor": "constant-arrival-rate", "rate": workflow.start, "duration": f"{duration}s", **vus}
    return {"executor": "ramping-arrival-rate", "startRate": workflow.start, "stages": stages, **vus}


def locustfile(case: Case, url: str) -> WrittenTest:
    (workflow,) = case.workflows
    users = [round(workflow.load_at(second)) for second in ticks(0, case.duration - 1, 1)]
    text = LOCUSTFILE.substitute(
        url=url, users=users, steps=json.dumps(workflow.steps), think_time=workflow.think_time, timeout=case.timeout
    )
    flags = ["--cores=1", *(f"--threshold={threshold}" for threshold in thresholds(case))]
    return WrittenTest("locustfile.py", text, [*flags, "--", f"--stop-timeout={GRACEFUL_STOP}"])
