"""Writes a case as a YAML test, a k6 script, or a locustfile.

Each request names its VU and its iteration. All use POST, which no client repeats by itself after a reset. The load is
a number of iterations, so no request is interrupted at the end.
"""

import json
from pathlib import Path
from string import Template

from ..reports import Json, workflow
from .case import CAPTURES, CAPTURING_STEPS, CHECKS, HANGING_STEP, MESSAGE_CHECK, STEPS, Case

LONG_TIMEOUT_MS = 60_000

K6_SCRIPT = Template("""\
import http from 'k6/http';
import { check, sleep } from 'k6';

export const options = { scenarios: { shop: { executor: 'per-vu-iterations', vus: $vus, iterations: $iterations } } };

export default function () {
  for (const [name, timeout] of Object.entries($timeouts_ms)) {
    const url = '$url/' + name + '?vu=' + __VU + '&iteration=' + __ITER;
    const response = http.post(url, null, { timeout, tags: { name } });
    for (const field of $checks) {
      if (response.status === 200) check(response, { [field]: () => response.json(field) === 'yes' });
    }
  }
  sleep($pause_ms / 1000);
}
""")

LOCUSTFILE = Template("""\
import uuid

from locust import HttpUser, constant, task


class Shop(HttpUser):
    host = "$url"
    wait_time = constant($pause_ms / 1000)

    def on_start(self):
        self.id = uuid.uuid4().int
        self.iteration = 0

    @task
    def shop(self):
        for name, timeout in $timeouts_ms.items():
            url = f"/{name}?vu={self.id}&iteration={self.iteration}"
            with self.client.post(url, name=name, timeout=timeout / 1000, catch_response=True) as response:
                if response.status_code == 200:
                    for value in response.json().values():
                        if value != "yes":
                            response.failure(value)
        self.iteration += 1
""")


def write_test(case: Case, url: str, timeout_ms: int, folder: Path) -> list[str]:
    """Writes the test into `folder`, and returns the arguments that run it."""
    timeouts_ms = dict.fromkeys(STEPS, LONG_TIMEOUT_MS)
    if case.has_hangs:
        timeouts_ms[HANGING_STEP] = timeout_ms

    if case.language == "yaml":
        steps = [yaml_step(case, name, timeouts_ms[name]) for name in STEPS]
        shop = workflow([*steps, {"pause": f"{case.pause_ms}ms"}], case.vus, case.iterations)
        (folder / "test.yaml").write_text(json.dumps({"target": url, "workflows": {"shop": shop}}, indent=2))
        return ["test.yaml"]

    values = {**vars(case), "url": url, "timeouts_ms": json.dumps(timeouts_ms)}
    if case.language == "k6":
        (folder / "test.js").write_text(K6_SCRIPT.substitute(values, checks=json.dumps([*CHECKS, MESSAGE_CHECK])))
        return ["test.js"]

    (folder / "locustfile.py").write_text(LOCUSTFILE.substitute(values))
    return ["locustfile.py", f"--vus={case.vus}", f"--iterations={case.vus * case.iterations}"]


def yaml_step(case: Case, name: str, timeout_ms: int) -> Json:
    step: Json = {
        "name": name,
        "post": f"/{name}?vu=${{vu.id}}&iteration=${{vu.iteration}}",
        "timeout": f"{timeout_ms}ms",
        "check": [{"name": check, "expect": f'json("$.{check}") == "yes"'} for check in (*CHECKS, MESSAGE_CHECK)],
    }
    if name in CAPTURING_STEPS:
        step["capture"] = {capture: {"json": f"$.{capture}"} for capture in CAPTURES}
    if name in case.retries:
        step["retry"] = {"times": case.retries[name], "backoff": "5ms"}
    return step
