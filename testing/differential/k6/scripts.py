"""Writes cases as k6 scripts."""

import re
from collections.abc import Sequence

from .grammar import Case, Step

# In a case, this word stands for a name that no other case of the script has.
OWN = "own_"
HEAD = """\
import { check, fail, group, randomSeed, sleep } from 'k6';
import http from 'k6/http';
import { Counter, Gauge, Rate, Trend } from 'k6/metrics';
import exec from 'k6/execution';
import { SharedArray } from 'k6/data';
import encoding from 'k6/encoding';
import hashes from 'k6/crypto';
import { parseHTML } from 'k6/html';
import { attempt, bytes, log, note, notes, show, threw } from './observe.js';
const U = __ENV.SERVER, CLOSED = __ENV.CLOSED, PAGE = open('./page.html');
const tell = (value) => http.post(`${U}/tell`, JSON.stringify({ value: show(value) }), { jar: new http.CookieJar() });
"""
# Each case is one iteration. The first request of an iteration carries the notes of the one before.
SHARED = """\
export const options = {
  vus: 1, iterations: cases.length + 1,
  thresholds: Object.fromEntries(cases.flatMap((each) => each.watched).map((name) => [name, []])),
};
export function setup() { return cases.map((each) => each.setup()); }
export default function (data) {
  const tags = exec.vu.metrics.tags, metadata = exec.vu.metrics.metadata;
  for (const name of ['case', 'team', 'level']) { delete tags[name]; delete metadata[name]; }
  http.setResponseCallback(http.expectedStatuses({ min: 200, max: 399 }));
  http.post(`${U}/begin`, notes());
  const each = cases[__ITER];
  if (each) { tags.case = each.name; return each.run(data[__ITER]); }
}
export function handleSummary(data) { return { 'summary.json': JSON.stringify({ ...data, setup_data: null }) }; }
"""
WATCHED = ("http_reqs{case:own_}", "http_req_failed{case:own_}", "checks{case:own_}")


def own_name(slot: int) -> str:
    return f"own{slot}_"


def noted(steps: Sequence[Step]) -> str:
    return "".join(f"try {{ note({s.number}, {s.code}); }} catch {{ threw({s.number}); }}\n" for s in steps)


def shared_case(case: Case, slot: int) -> str:
    variables = sorted({"early", *re.findall(r"^(?:init: )?(\w+) = ", str(case), re.MULTILINE)})
    watched = [*WATCHED, *(step.code for step in case.at("watch"))]
    is_async = any("await " in step.code for step in case.at("call"))
    # Init code runs before the notes of any case begin, so its outcomes are noted later.
    init = "".join(f"early.push([{step.number}, attempt(() => {step.code})]);\n" for step in case.at("init"))
    setup = ", ".join(step.code for step in case.at("setup"))
    return (
        f"{{\nlet {', '.join(variables)};\nearly = [];\n{init}"
        f"cases.push({{ name: '{OWN}', watched: {watched!r}, setup: () => ({{ {setup} }}),\n"
        f"run: {'async ' if is_async else ''}(data) => {{\n"
        f"for (const [number, outcome] of early) note(number, outcome);\n{noted(case.at('call'))}}} }});\n}}\n"
    ).replace(OWN, own_name(slot))


def shared_script(cases: Sequence[Case]) -> str:
    return f"{HEAD}const cases = [];\n{''.join(shared_case(case, at) for at, case in enumerate(cases))}{SHARED}"


def whole_script(case: Case) -> str:
    return HEAD + "".join(f"{step.code}\n" for step in case.at("top"))
