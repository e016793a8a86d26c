import assert from "node:assert/strict";
import { test } from "node:test";
import { because, distance, isSteady, thresholdsSay, trust, verdict } from "../files/model.js";
import { Shaper } from "../files/shaper.js";
import { Windows } from "../files/windows.js";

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
  return { shaper, plan, data, says: verdict(data), because: because(plan, data, null) };
}

test("a failure that is not in the plan is shown as a sentence", () => {
  const thresholds = [...SUMMARY.thresholds, view("workflow b sent no requests", false)],
    { says, because, data } = ended({ thresholds });
  assert.deepEqual([says.word, says.text], ["✗ Failed", "workflow b sent no requests"]);
  assert.equal(thresholdsSay(data), "1 of 3 failed");
  assert.equal(because, "Closest to its limit: p95 at 2.79 ms of 3.00 ms.");
});

test("thresholds belong to their limits whatever their order", () => {
  const { says } = ended({ thresholds: [view("cart.last < 5", true, 2), view("latency.p95 < 3ms", false, 0.0041)] });
  assert.equal(says.text, "p95 was 4.10 ms (limit 3.00 ms)");
});

test("a threshold without data fails, and the page still shows it", () => {
  const { says, because } = ended({ thresholds: [SUMMARY.thresholds[0], view("cart.last < 5", false)] });
  assert.equal(says.text, "no data for cart.last");
  assert.equal(because, "Failed since +00:00; the other threshold passed.");
});

test("a run that was stopped says so", () => {
  const { says } = ended({ status: "cancelled", cause: "stopped by the user", thresholds: [] });
  assert.equal(says.word, "■ Stopped by the user");
  const lost = ended({ status: "failed", cause: "the datacenter eu was lost", thresholds: [] });
  assert.deepEqual([lost.says.word, lost.says.text], ["✗ Failed", "the datacenter eu was lost"]);
});

test("a datacenter that was lost is named, even if it was the only one", () => {
  const dataOf = changes => {
      const { plan, data } = ended(changes),
        total = { sent: 1, planned: 1, busy: 0 },
        { rows, says } = trust({ plan, view: data, link: null, events: [], total, windows: { end: 2 } });
      return [says, JSON.stringify(rows.find(([name]) => name === "Data")[1])];
    },
    [eu] = SUMMARY.datacenters,
    [says, text] = dataOf({ datacenters: [{ ...eu, missing: true }], partial: true });
  assert.equal(says, "no results from eu");
  assert(text.includes("! no results from eu"), text);
  assert.deepEqual(dataOf({}), ["good", '"✓ complete, from eu"']);
  assert.equal(dataOf({ partial: true })[0], "some metrics are missing");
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
  assert.equal(label("threshold", "threshold `latency.p95 < 200ms` failed"), "latency.p95 < 200ms failed");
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
  assert.deepEqual(failed.map(distance), ["not met ", "not met "]);
});

test("a threshold with a filter keeps its name, and is no limit of all requests", () => {
  const shaper = new Shaper();

  shaper.plan({ ...PLAN, thresholds: [{ ...PLAN.thresholds[0], expression: "latency.p95{step=shop/home} < 3ms" }] });

  const [{ name, figure }] = shaper.limits.values();
  assert.deepEqual([name, figure], ["p95{step=shop/home}", ""]);
});

test("an implicit threshold does not make a pass", () => {
  const { says } = ended({ thresholds: [{ ...view("failed_iterations.count == 0", true, 0), is_implicit: true }] });
  assert.deepEqual([says.word, says.text], ["Finished", "the test has no thresholds"]);
});

test("a pass is followed by its caveats", () => {
  const { shaper } = ended({});
  shaper.texts({ caveats: ["no iteration finished"] });
  const [, data] = shaper.summary(SUMMARY).at(-1);
  assert.equal(verdict(data).text, "all 2 thresholds passed, but no iteration finished");
});

test("a run that Locust accepts is not shown as failed", () => {
  const { says } = ended({ status: "failed", inconclusive: "load is missing", tool_exit: { tool: "Locust", code: 0 } });
  assert.deepEqual([says.word, says.text], ["! Finished", "the exit code is 0, as in Locust, but load is missing"]);
});
