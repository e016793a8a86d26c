"""Writes a case as a YAML test, a k6 script, or a locustfile.

The path of a request names its phase. All requests use POST, which no client repeats by itself.
"""

import json
from pathlib import Path
from string import Template

from ..reports import Json
from .case import PAUSE_SECONDS, RATE, VUS, Case, Language, Load, Phase, Placement

K6_SCRIPT = Template("""\
import http from 'k6/http';
import { sleep } from 'k6';

export const options = { scenarios: $scenarios };

export function setup() {
  http.post('$url/setup');
}

export default function () {
  const name = __ENV.PHASE;
  http.post('$url/' + name + '?vu=' + __VU + '&iteration=' + __ITER, null, { tags: { name } });
  sleep(Number(__ENV.PAUSE));
}

export function teardown() {
  http.post('$url/teardown');
}
""")

LOCUSTFILE = Template("""\
from urllib.request import urlopen

from locust import HttpUser, constant, events, task
from locust.runners import WorkerRunner


@events.test_start.add_listener
def setup(environment, **_):
    if not isinstance(environment.runner, WorkerRunner):
        urlopen("$url/setup", b"").close()


@events.test_stop.add_listener
def teardown(environment, **_):
    if not isinstance(environment.runner, WorkerRunner):
        urlopen("$url/teardown", b"").close()


class first(HttpUser):
    host = "$url"
    wait_time = constant($pause)

    def on_start(self):
        self.client.post("/on_start")

    @task
    def send(self):
        index = self.environment.runner.worker_index
        count = self.environment.parsed_options.expect_workers
        self.client.post(f"/first?worker_index={index}&worker_count={count}", name="first")

    def on_stop(self):
        self.client.post("/on_stop")
""")


def write_test(case: Case, url: str, folder: Path) -> list[str]:
    """Writes the test into `folder`, and returns the arguments that submit it."""
    flags = placement_flags(case)
    if case.language == Language.YAML:
        name = "test.yaml"
        text = json.dumps(yaml_test(case, url), indent=2)
    elif case.language == Language.K6:
        name = "test.js"
        text = K6_SCRIPT.substitute(url=url, scenarios=json.dumps(k6_scenarios(case), indent=2))
    else:
        name = "locustfile.py"
        text = LOCUSTFILE.substitute(url=url, pause=PAUSE_SECONDS)
        flags += locust_flags(case.phases[0])

    (folder / name).write_text(text)
    return [str(folder / name), *flags]


def placement_flags(case: Case) -> list[str]:
    return {
        Placement.NONE: [],
        Placement.WORKERS: [f"--workers={len(case.worker_cores)}"],
        Placement.CORES: [f"--cores={sum(case.worker_cores)}"],
        Placement.ALL: ["--set=run.datacenters=all"],
        Placement.COUNT: ["--set=run.datacenters=2"],
        Placement.SPLIT: ["--set=run.datacenters=[eu, us]", "--set=run.split={eu: 67%, us: 33%}"],
    }[case.placement]


def yaml_test(case: Case, url: str) -> Json:
    workflows = {phase.name: yaml_workflow(phase) for phase in case.phases}
    workflows["second"].update(after="first", start_after="1s")
    return {"target": url, "setup": [{"post": "/setup"}], "workflows": workflows, "teardown": [{"post": "/teardown"}]}


def yaml_workflow(phase: Phase) -> Json:
    request = {"name": "send", "post": f"/{phase.name}?vu=${{vu.id}}&iteration=${{vu.iteration}}"}
    if phase.load == Load.RATE:
        return {"load": {"rate": f"{RATE}/s", "duration": f"{phase.seconds}s"}, "steps": [request]}
    return {"load": vu_load(phase), "steps": [request, {"pause": f"{PAUSE_SECONDS * 1000:.0f}ms"}]}


def vu_load(phase: Phase) -> Json:
    """YAML tests and k6 have the same keys for these loads."""
    if phase.load == Load.LOOPING:
        return {"executor": "constant-vus", "vus": VUS, "duration": f"{phase.seconds}s"}
    return {"executor": "per-vu-iterations", "vus": VUS, "iterations": phase.iterations // VUS}


def k6_scenarios(case: Case) -> Json:
    scenarios = {phase.name: k6_scenario(phase) for phase in case.phases}
    scenarios["second"]["startTime"] = f"{case.phases[0].seconds + 1}s"
    return scenarios


def k6_scenario(phase: Phase) -> Json:
    if phase.load != Load.RATE:
        return {**vu_load(phase), "env": {"PHASE": phase.name, "PAUSE": str(PAUSE_SECONDS)}}
    return {
        "executor": "constant-arrival-rate",
        "rate": RATE,
        "duration": f"{phase.seconds}s",
        "preAllocatedVUs": VUS,
        "maxVUs": 2 * RATE,
        "env": {"PHASE": phase.name, "PAUSE": "0"},
    }


def locust_flags(phase: Phase) -> list[str]:
    return {
        Load.RATE: [f"--rate={RATE}/s", f"--duration={phase.seconds}s"],
        Load.LOOPING: [f"--vus={VUS}", f"--duration={phase.seconds}s"],
        Load.ITERATIONS: [f"--vus={VUS}", f"--iterations={phase.iterations}"],
    }[phase.load]
