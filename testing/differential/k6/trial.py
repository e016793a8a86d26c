"""Runs cases in one tool and collects the facts of each."""

import json
import re
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..differences import Facts
from ..processes import Ending
from ..recording import RecordingServer, Request, closed_port
from .facts import BOUNDARY, describe_request, describe_summary, finished_requests, flatten
from .grammar import Case
from .samples import samples_by_case
from .scripts import OWN, own_name, shared_script, whole_script
from .site import Site
from .tools import HOME, RUN, Tool

CASES_PER_SCRIPT = 50
SAMPLES = "samples.json"
CONCURRENT = re.compile(r"batch\(|asyncRequest\(|vus: [2-9]|--vus|K6_VUS|second: ")
OWN_AGENT = re.compile(r"(Grafana k6|hyperscale)/[\d.]+")
COOKIE_HEADER = re.compile(r"\.headers\.(cookie|Cookie\[\d+\])$")


@dataclass
class Run:
    ending: Ending
    requests: list[Request]
    files: dict[str, str]


@dataclass
class Bench:
    server: RecordingServer
    closed_port: int
    with_samples: bool

    def run(self, tool: Tool, script: str, flags: Sequence[str] = (), env: Mapping[str, str] | None = None) -> Run:
        addresses = {"SERVER": self.server.port, "CLOSED": self.closed_port}
        variables = [word for name, port in addresses.items() for word in ("-e", f"{name}=http://127.0.0.1:{port}")]
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            for source in HOME.glob("files/*"):
                shutil.copy(source, folder)
            (folder / "script.js").write_text(script, encoding="utf-8")
            ending = tool.call([*RUN, *variables, *flags, "script.js"], folder, folder, env or {}, limit=90)
            written = (*folder.glob("summary*"), *folder.glob(SAMPLES))
            files = {path.name: path.read_text("utf-8", "backslashreplace") for path in written}
        return Run(ending, finished_requests(self.server), files)

    def facts(self, tool: Tool, cases: Sequence[Case]) -> list[Facts]:
        found = {case: self.whole(tool, case) for case in cases if case.is_whole}
        shared = [case for case in cases if not case.is_whole]
        for start in range(0, len(shared), CASES_PER_SCRIPT):
            together = shared[start : start + CASES_PER_SCRIPT]
            found.update(zip(together, self.shared(tool, together), strict=True))
        return [found[case] for case in cases]

    def shared(self, tool: Tool, cases: Sequence[Case]) -> list[Facts]:
        run = self.run(tool, shared_script(cases), ["--out", f"json={SAMPLES}"] if self.with_samples else [])
        begins = [at for at, request in enumerate(run.requests) if request.target == "/begin"]
        if run.ending.code != 0 or len(begins) != len(cases) + 1 or "summary.json" not in run.files:
            if len(cases) == 1:
                return [broken_off(run.ending)]
            half = len(cases) // 2
            return self.shared(tool, cases[:half]) + self.shared(tool, cases[half:])
        summary = describe_summary(json.loads(run.files["summary.json"]))
        samples = samples_by_case(run.files[SAMPLES]) if self.with_samples else {}
        found = []
        for slot, case in enumerate(cases):
            name, facts = own_name(slot), {"run": "completed"}
            for place, value in json.loads(run.requests[begins[slot + 1]].body).items():
                facts |= flatten(place, value)
            facts |= request_facts(case, run.requests[begins[slot] + 1 : begins[slot + 1]])
            for place, section in (("metrics", summary["metrics"]), *summary["root_group"].items()):
                if isinstance(section, dict):
                    facts |= flatten(place, {key: without_ids(section[key]) for key in section if name in key})
            facts |= flatten("samples", samples.get(name, {}))
            found.append(steady(case, {k.replace(name, OWN): v.replace(name, OWN) for k, v in facts.items()}))
        return found

    def whole(self, tool: Tool, case: Case) -> Facts:
        flags = [word for step in case.at("flag") for word in step.code.split(" ")]
        env = dict(step.code.split("=", 1) for step in case.at("env"))
        run = self.run(tool, whole_script(case), flags, env)
        if run.ending.code is None or "\ngoroutine " in run.ending.stderr:
            return broken_off(run.ending)
        facts = {"run": "completed", "exit code": str(run.ending.code)} | request_facts(case, run.requests)
        facts |= flatten("stdout", re.findall("^summary: .*", run.ending.stdout, re.MULTILINE))
        for name, text in sorted(run.files.items()):
            facts |= flatten(f"file {name}", describe_summary(json.loads(text)) if name.endswith(".json") else text)
        return steady(case, facts)


@contextmanager
def bench(*, with_samples: bool = False) -> Iterator[Bench]:
    with RecordingServer(Site()) as server, closed_port() as port:
        yield Bench(server, port, with_samples)


def broken_off(ending: Ending) -> Facts:
    cause = "the time limit" if ending.code is None else f"exit code {ending.code}"
    return {"run": f"broke off with {cause}: {ending.stderr.strip()[:250]}"}


def without_ids(value: Any) -> Any:
    """The ID of a check or group is a hash of its name, which depends on the position of the case."""
    return {key: without_ids(value[key]) for key in value if key != "id"} if isinstance(value, dict) else value


def request_facts(case: Case, requests: Sequence[Request]) -> Facts:
    described = []
    for request in requests:
        # Whether a request that gets no answer arrives before its timeout depends on the machine.
        if not request.target.startswith("/silent"):
            described.append(describe_request(request))
            if request.target == "/tell" and request.body.startswith(b"{"):
                described[-1] = {"line": "tell", **json.loads(request.body)}
            elif request.target.startswith("/connection"):
                described[-1]["opens a connection"] = request.is_first
    if CONCURRENT.search(str(case)):
        described.sort(key=lambda each: (each["line"], sort_key(steady(case, flatten("", each)))))
    facts = flatten("requests", described)
    return facts | {"requests": f"{len(described)}: {', '.join(each['line'] for each in described)}"}


def sort_key(facts: Facts) -> list[tuple[str, str]]:
    """The names of the tools must not decide the order."""
    return [(place, OWN_AGENT.sub("", text)) for place, text in facts.items()]


def steady(case: Case, facts: Facts) -> Facts:
    """Removes what is random in k6: the order of the `cookies` parameter, and multipart boundaries."""
    has_cookie_parameter = re.search(r"cookies:|\.cookies = ", str(case))
    for place, text in facts.items():
        if has_cookie_parameter and COOKIE_HEADER.search(place):
            facts[place] = json.dumps("; ".join(sorted(json.loads(text).split("; "))), ensure_ascii=False)
        elif place.endswith("Content-Type[0]"):
            facts[place] = BOUNDARY.sub("boundary", text)
    return facts
