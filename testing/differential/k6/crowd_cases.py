"""Draws tests with several VUs and scenarios. `files/crowd.js` runs them."""

import json
import random
from dataclasses import dataclass
from typing import Any

COUNTED = ("per-vu-iterations", "shared-iterations")
ARRIVALS = ("constant-arrival-rate", "ramping-arrival-rate")
EXECUTORS = (*COUNTED, *COUNTED, *ARRIVALS, "constant-vus", "ramping-vus", "externally-controlled")
STOPS = ("aborts", "breaks a threshold", "SIGINT", "SIGTERM")
ENDINGS = (*["completes"] * 12, *STOPS, *STOPS, "init throws", "setup throws", "setup aborts", "teardown throws",
           "marks as failed")
# Seconds for which the VUs of a test that is stopped would go on.
HELD = 25

# Each is an object that all VUs can reach, and the name of a member that no code of the case uses.
TARGETS = (
    ("Math", "'hypot'"), ("Math", "'mark'"), ("JSON", "'mark'"), ("Date", "'UTC'"), ("String.prototype", "'padEnd'"),
    ("Array.prototype", "'copyWithin'"), ("Number", "'isSafeInteger'"), ("Promise.prototype", "'mark'"),
    ("Object.getPrototypeOf([].values())", "'mark'"), ("Error", "'mark'"), ("RegExp.prototype", "Symbol.for('mark')"),
    ("Reflect.apply", "'mark'"), ("globalThis", "'mark'"), ("Function.prototype", "'mark'"), ("parseInt", "'mark'"),
)
MEANS = (
    "o[k] = v", "Reflect.set(o, k, v)", "Object.assign(o, { [k]: v })", "({ v: o[k] } = { v })",
    "Object.defineProperty(o, k, { value: v, configurable: true, writable: true })",
    "Function('o', 'k', 'v', 'o[k] = v')(o, k, v)",
)
# Expressions that read `SHOP_URL`. Only those of the first list let its name be found in the code.
NAMED = ("__ENV.SHOP_URL", "__ENV['SHOP_URL']", "((name) => __ENV[name])('SHOP_URL')", "({ ...__ENV }).SHOP_URL",
         "globalThis.__ENV.SHOP_URL", "((name) => __ENV[name])('Shop_Url')")
COMPUTED = ("__ENV['shop_url'.toUpperCase()]", "__ENV[['SHOP', 'URL'].join('_')]",
            "Object.keys(__ENV).filter((name) => name.startsWith('SHOP_')).sort()")


@dataclass(frozen=True)
class Case:
    seed: int
    module: str  # The text of `case.js`.
    scenarios: dict[str, dict[str, Any]]
    ending: str
    environment: dict[str, str]
    flags: list[str]
    flags_for_cluster: list[str]  # A variable whose name is computed needs `-e` there.

    @property
    def is_stopped(self) -> bool:
        return self.ending in STOPS

    def awaited(self) -> dict[str, int]:
        """The number of iterations of each scenario that begin before the stop."""
        running = {name: each for name, each in self.scenarios.items() if name not in ("guard", "never")}
        return {name: each.get("vus", each.get("startVUs", 1)) for name, each in running.items()}


def load(draw: random.Random, executor: str, *, is_stopped: bool) -> dict[str, Any]:
    vus, duration = draw.randint(1, 6), f"{HELD}s" if is_stopped else draw.choice(("1s", "1.5s"))
    pool = {"preAllocatedVUs": vus, "maxVUs": vus + draw.choice((0, 0, 3))}
    ramp = [{"duration": "0.4s", "target": vus}, {"duration": "1s", "target": vus}, {"duration": "0.3s", "target": 0}]
    by_executor: dict[str, dict[str, Any]] = {
        "per-vu-iterations": {"vus": vus, "iterations": draw.randint(1, 4)},
        "shared-iterations": {"vus": vus, "iterations": vus + draw.randint(0, 14)},
        "constant-vus": {"vus": vus, "duration": duration},
        "externally-controlled": {"vus": vus, "maxVUs": vus + draw.randint(0, 2), "duration": duration},
        "ramping-vus": {"startVUs": vus, "stages": [{"duration": duration, "target": vus}]} if is_stopped
        else {"startVUs": draw.randint(0, vus), "stages": ramp, "gracefulRampDown": draw.choice(("0s", "30s"))},
        "constant-arrival-rate": {"rate": draw.randint(3, 20), "duration": duration, **pool},
        "ramping-arrival-rate": {"startRate": 5, "stages": [{"duration": duration, "target": 15}], **pool},
    }
    return {"executor": executor, **by_executor[executor]}


def scenarios_of(draw: random.Random, *, is_stopped: bool) -> dict[str, dict[str, Any]]:
    scenarios: dict[str, dict[str, Any]] = {}
    for name in draw.sample(("browse", "buy", "admin", "search"), draw.choice((1, 2, 2, 3, 3, 4))):
        # k6 allows one externally controlled scenario.
        is_taken = any(each["executor"] == EXECUTORS[-1] for each in scenarios.values())
        executor = draw.choice(EXECUTORS[:-1] if is_taken else EXECUTORS)
        extras = {"exec": "later", "env": {"SHOP_URL": f"of {name}", "OWN": name}, "tags": {"team": name}}
        if not is_stopped:
            extras["startTime"] = draw.choice(("0.3s", "1.2s", "1.8s"))
        if executor not in (*COUNTED, EXECUTORS[-1]):
            extras["gracefulStop"] = "0s"
        scenarios[name] = load(draw, executor, is_stopped=is_stopped)
        scenarios[name] |= {key: value for key, value in extras.items() if draw.random() < 0.45}
    if is_stopped:
        scenarios["guard"] = {"executor": "shared-iterations", "exec": "guard"}
        if draw.random() < 0.4:
            scenarios["never"] = {"executor": "per-vu-iterations", "startTime": f"{HELD}s"}
    return scenarios


def thresholds_of(draw: random.Random, scenarios: dict[str, dict[str, Any]], ending: str) -> dict[str, list[object]]:
    thresholds: dict[str, list[object]] = {f"hits{{scenario:{name}}}": [] for name in scenarios}
    for name, each in scenarios.items():
        # The number of iterations of each VU is fixed only here.
        if each["executor"] == "per-vu-iterations" and ending not in STOPS:
            thresholds[f"checks{{scenario:{name}}}"] = [f"rate>{draw.choice((0.2, 0.9))}"]
            thresholds[f"http_req_failed{{scenario:{name}}}"] = [f"rate<{draw.choice((0.1, 0.9))}"]
    if ending == "breaks a threshold":
        thresholds["alarms"] = [{"threshold": "count<1", "abortOnFail": True}]
    return thresholds


def case_of(seed: int) -> Case:
    draw = random.Random(seed)
    ending = draw.choice(ENDINGS)
    scenarios = scenarios_of(draw, is_stopped=ending in STOPS)
    drawn = {
        "options": {"scenarios": scenarios, "thresholds": thresholds_of(draw, scenarios, ending)},
        "ending": ending,
        "isStopped": ending in STOPS,
        "held": HELD,
        "rows": draw.choice((1, 7, 30)),
        "pause": draw.choice((0.02, 0.05, 0.15)),
        "writes": draw.choice(("init", "iteration", "for a moment")),
        "faults": {name: draw.choice(("none", "none", "fails", "hangs", "throws")) for name in scenarios},
    }
    reads = draw.sample((*NAMED, *COMPUTED), draw.randint(1, 2))
    places = ", ".join(f"[{owner}, {key}]" for owner, key in draw.sample(TARGETS, draw.randint(0, 3)))
    module = f"""export const drawn = {json.dumps(drawn)};
export const variables = () => [__ENV.OWN, {", ".join(reads)}];
const places = [{places}];
const put = (o, k, v) => {draw.choice(MEANS)};
export const seen = () => places.map(([o, k]) => o[k]);
export function write(mark) {{
  const before = seen();
  places.forEach(([o, k]) => put(o, k, mark));
  return () => places.forEach(([o, k], at) => put(o, k, before[at]));
}}
"""
    source = draw.choice(("environment", "environment", "flag", "both", "none"))
    values = {"SHOP_URL": "of the environment", "Shop_Url": "mixed"} if source in ("environment", "both") else {}
    flags = ["-e", "SHOP_URL=of a flag"] if source in ("flag", "both") else []
    needs_flag = source == "environment" and any(read in COMPUTED for read in reads)
    return Case(seed, module, scenarios, ending, values, flags, ["-e", "SHOP_URL=of the environment"] * needs_flag)
