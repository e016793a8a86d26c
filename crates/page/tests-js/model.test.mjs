import assert from "node:assert/strict";
import { test } from "node:test";
import { liveReport } from "../files/live-report.js";
import { measuresOf } from "../files/measures.js";
import { because, distance, hasLoadAxis, isSteady, verdict } from "../files/model.js";
import { Shaper } from "../files/shaper.js";
import { ALL, Windows } from "../files/windows.js";

const latency = p95 => ({ count: 200, p50: 900, p90: 2000, p95, p99: 3000, p99_9: 4000, max: 5000 });
const limit = (expression, value, unit) => ({ expression, scope: "", value, unit, is_least: false });
const PLAN = {
  job: "job_1", name: "shop", started: 0, load: "requests", datacenters: [{ name: "eu", share: 1 }], vus_max: 5,
  file: null, seed: 0, labels: {}, planned_ms: 2000, stages: [], outcomes: ["timeout", "http_5xx"],
  workflows: [{ name: "a", points: [[0, 0], [0, 0], [0, 40], [2000, 40], [2000, 0]] }],
  steps: [{ name: "a/get", workflow: 0, requests: 1 }],
  thresholds: [limit("latency.p95 < 3ms", 0.003, "seconds"), limit("cart.last < 5", 5, "")],
};
const view = (expression, passed, value = null) =>
  ({ expression, scope: "", passed, value, broken_since_ms: passed || value == null ? null : 1000 });
const SUMMARY = {
  status: "completed", cause: null, gaps: [], checks: [], generator: { limited: false }, duration_ms: 1900,
  totals: { iterations: 80, dropped: 0 }, lag_us: { p99: 300 }, latency_us: latency(2790),
  steps: [{ name: "a/get", latency_us: latency(2790) }], datacenters: [{ name: "eu", workers: 1, latency_us: latency(2790) }],
  thresholds: [view("latency.p95 < 3ms", true, 0.00279), view("cart.last < 5", true, 2)],
};

function ended(changes) {
  const shaper = new Shaper(),
    [[, plan]] = shaper.plan(PLAN),
    [, data] = shaper.summary({ ...SUMMARY, ...changes }).at(-1);
  return { shaper, plan, data };
}

function running(changes) {
  const shaper = new Shaper();
  const [[, plan]] = shaper.plan(PLAN);
  const live = { state: { state: "running" }, scales: [], gaps: [], thresholds: [], datacenters: [], examples: [] };
  const [, data] = shaper.view({ ...live, ...changes }).at(-1);
  const run = { plan, view: data, windows: new Windows(plan), events: [], total: { busy: 0 } };
  return { shaper, run, says: verdict(data), because: because(data) };
}

test("a failure that is not in the plan is shown as a sentence", () => {
  const thresholds = [...SUMMARY.thresholds, view("workflow b sent no requests", false)],
    { says, because } = running({ thresholds });
  assert.deepEqual([says.word, says.text], ["✗ Failing", "workflow b sent no requests"]);
  assert.equal(because, "Closest to its limit: p95 is 2.79 ms (limit 3.00 ms).");
});

test("thresholds belong to their limits whatever their order", () => {
  const { says } = running({ thresholds: [view("cart.last < 5", true, 2), view("latency.p95 < 3ms", false, 0.0041)] });
  assert.equal(says.text, "p95 is 4.10 ms (limit 3.00 ms)");
});

test("a threshold without data fails, and the page still shows it", () => {
  const { says, because } = running({ thresholds: [SUMMARY.thresholds[0], view("cart.last < 5", false)] });
  assert.equal(says.text, "no data for cart.last");
  assert.equal(because, "Failing since +00:00.");
});

test("a finished run has the headline of its report, whatever its thresholds are", () => {
  for (const [word, reason, shown] of [
    ["PASSED", "both thresholds passed, but no iteration finished", ["✓ Passed", "both thresholds passed, but no iteration finished"]],
    ["FAILED", "the datacenter eu was lost", ["✗ Failed", "the datacenter eu was lost"]],
    ["INCONCLUSIVE", "load is missing: all VUs were busy", ["! Inconclusive", "load is missing: all VUs were busy"]],
    ["DONE", "the exit code is 0, as in Locust", ["Done", "the exit code is 0, as in Locust"]],
    ["CANCELLED", "stopped by the user", ["■ Cancelled", "stopped by the user"]],
    ["TIMED OUT", "", ["■ Timed out", ""]],
    [null, "CAPACITY: 150/s", ["CAPACITY: 150/s", undefined]],
  ]) {
    const { shaper } = ended({});
    shaper.texts({ report: { verdict: { word, reason } } });

    const says = verdict(shaper.summary(SUMMARY).at(-1)[1]);

    assert.deepEqual([says.word, says.text], shown);
  }
});

test("a silent datacenter is named, even if it is the only one", () => {
  const { run } = running({ elapsed_ms: 9000, datacenters: [{ name: "eu", silent_for_ms: 4000 }] });

  assert.deepEqual(liveReport(run).warnings, ["The datacenter eu has sent no metrics since +00:05."]);
  assert.deepEqual(liveReport(running({}).run).warnings, []);
});

test("the step table of a running job excludes the warm-up", () => {
  const { shaper, run } = running({ warmup_ms: [0, 1000] });
  for (const [at_ms, time_ms] of [[0, 8000], [1000, 80]]) {
    const cell = { step: "a/get", datacenter: 0, requests: 40, time_ms, longest_ms: 5, failed: [0, 4], latency: [220, 40] };
    run.windows.add(shaper.window({ at_ms, length_ms: 1000, load: 40, datacenters: [null], cells: [cell] })[0][1]);
  }

  const [[, , , , requests, errors, mean]] = liveReport(run).steps.rows;

  assert.deepEqual([requests.text, errors.text, mean.text], ["40", "10.0 %", "2.00 ms"]);
});

test("an outage shows at once in the current values, apart from the totals", () => {
  const { shaper, run } = running({});
  for (let second = 0; second < 100; second++) {
    const failed = [0, second < 99 ? 0 : 40];
    const cell = { step: "a/get", datacenter: 0, requests: 40, time_ms: 80, longest_ms: 5, failed, latency: [220, 40] };
    run.windows.add(shaper.window({ at_ms: second * 1000, length_ms: 1000, load: 40, datacenters: [null], cells: [cell] })[0][1]);
  }

  const { key_metrics: metrics, steps: { rows: [[step, , errorsNow, , , errors]] } } = liveReport(run);

  const valueOf = label => metrics.find(item => item.label === label).value;
  assert.deepEqual([valueOf("Error rate now"), valueOf("Total error rate")], ["100.0 %", "1.0 %"]);
  assert.deepEqual([step.is_failing, errorsNow.text, errors.text], [true, "100.0 %", "1.0 %"]);
});

test("planned VUs are drawn only if they cover the same workflows as the active VUs", () => {
  const ramp = { name: "browse", points: [[0, 0], [1000, 10], [2000, 20]] };
  const rate = { name: "buy", points: [], is_unpredictable: true };
  const charts = (workflows, step) => {
    const [[, plan]] = new Shaper().plan({ ...PLAN, load: "users", workflows });
    const marks = measuresOf({ plan, total: { failed: [] }, step, datacenter: ALL }).flatMap(measure => measure.marks);
    return { planned: marks.some(({ name }) => name === "planned"), byLoad: hasLoadAxis(plan) };
  };

  assert.deepEqual(charts([ramp], ALL), { planned: true, byLoad: true });
  assert.deepEqual(charts([ramp], 0), { planned: false, byLoad: true });
  assert.deepEqual(charts([ramp, rate], ALL), { planned: false, byLoad: false });
});

test("percentiles of a whole run are the exact ones of its summary", () => {
  const { shaper, plan, data } = ended({}),
    windows = new Windows(plan),
    place = { vus: 2, busy_share: 0.1, lag_ms: 28.3, iterations: 40 },
    cell = { step: "a/get", datacenter: 0, requests: 40, planned: 40, time_ms: 80, longest_ms: 5, failed: [0, 0], latency: [220, 40] };
  for (const at_ms of [0, 1000]) {
    const [[, window]] = shaper.window({ at_ms, length_ms: 1000, load: 40, datacenters: [place], cells: [cell] });
    windows.add(window);
  }
  const before = windows.merge(0, 2);
  windows.whole = data.whole;
  const whole = windows.merge(0, 2),
    half = windows.merge(0, 1);
  assert.deepEqual([before.lag, before.isLagExact], [28.3, false]);
  assert.deepEqual([whole.percentile(0.95), whole.lag, whole.isLagExact], [2.79, 0.3, true]);
  assert.equal(windows.merge(0, 2, 0).percentile(0.95), 2.79);
  assert.deepEqual([whole.sent / whole.seconds, whole.load / whole.seconds], [80 / 1.9, 80 / 1.9]);
  assert.notEqual(half.percentile(0.95), 2.79);
});

test("constant load has nothing to show by load", () => {
  const { plan } = ended({}),
    ramp = [[0, 0], [2, 40]];
  assert(isSteady(plan));
  assert(!isSteady({ ...plan, workflows: [{ name: "a", load: ramp }] }));
  assert(isSteady({ ...plan, workflows: [{ name: "a", load: [] }] }));
});

test("labels of events have no backticks and are never cut", () => {
  const label = (kind, text) => ended({}).shaper.event({ id: 1, at_ms: 0, kind, text })[0][1].short;
  assert.equal(label("threshold", "threshold `latency.p95 < 200ms` failed"), "latency.p95 < 200ms");
  assert.equal(label("stopping", "the job is stopping: " + "because ".repeat(9)), "the job is stopping");
  assert.equal(label("note", "ran `make`"), "ran `make`");
  assert.equal(label("note", "one, " + "more ".repeat(20)), "note");
});

test("the share of the plan does not depend on how far a load may be raised", () => {
  const scales = [{ workflow: "a", amount: 150, most: 300, is_users: false }],
    live = { state: { state: "running" }, scales, gaps: [], thresholds: [], datacenters: [], examples: [] };
  assert.deepEqual(ended({}).shaper.view(live).at(-1)[1].scale, { a: 1.5 });
});

test("a job that waits between its workflows keeps its figures", () => {
  const queued = { state: { state: "queued" }, scales: [], gaps: [], thresholds: [], datacenters: [], examples: [] },
    states = [0, 8].map(requests => ended().shaper.view({ ...queued, requests }).at(-1)[1].state);
  assert.deepEqual(states, ["waiting", "queued"]);
});

test("a failed threshold has nothing left", () => {
  const failed = [["failed.count < 1", 1], ["failed.count == 6", 6]].map(([expect, limit]) => ({ expect, limit, value: 1, since: 3 }));
  assert.deepEqual(failed.map(distance), ["failing", "failing"]);
});

test("a threshold with a filter keeps its name, and is no limit of all requests", () => {
  const shaper = new Shaper();

  shaper.plan({ ...PLAN, thresholds: [{ ...PLAN.thresholds[0], expression: "latency.p95{step=shop/home} < 3ms" }] });

  const [{ name, figure }] = shaper.limits.values();
  assert.deepEqual([name, figure], ["p95{step=shop/home}", ""]);
});

test("an implicit threshold does not make a pass", () => {
  const { says } = running({ thresholds: [{ ...view("failed_iterations.count == 0", true, 0), is_implicit: true }] });
  assert.deepEqual([says.word, says.text], ["Running", "the test has no thresholds"]);
});

test("an example of a script belongs to the request that the script named", () => {
  const { shaper } = ended({});
  const exchange = { step: 0, at: { secs: 1, nanos: 0 } };

  shaper.exchanges([exchange, { ...exchange, part: "GET /cart" }]);

  assert.deepEqual(shaper.examples.map(({ step }) => step), ["a/get", "a/GET /cart"]);
});
