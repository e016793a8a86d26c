import assert from "node:assert/strict";
import test from "node:test";

// The modules of charts listen for events when they are loaded.
globalThis.addEventListener = () => {};
const { limitMark } = await import("../files/limit.js"),
  { targetValue } = await import("../files/run-causes.js"),
  { driftOf, trendOf } = await import("../files/runs-trend.js");

/** A ramp to 50 iterations per second, each with two requests. */
const plan = {
  counts: "requests",
  workflows: [{ name: "shop", load: [[0, 0], [50, 50]] }],
  steps: [{ workflow: 0, each: 1 }, { workflow: 0, each: 1 }],
};

test("the charts mark the limit of the result, and no second one", () => {
  assert.equal(limitMark(plan, { ramp: { holds: 20, holds_in_charts: 40, fails: 22 } }, 30).at, 40);
  assert.equal(limitMark(plan, { ramp: { holds: null, fails: 2 } }, 30), null);
  assert.equal(limitMark(plan, { report: { findings: [] } }, 30), null);
  assert.equal(limitMark(plan, {}, 30).at, 30);
});

test("bytes have their unit, and large numbers no letter that reads as one", () => {
  const shown = [["heap_bytes", 2.99e9], ["heap_bytes", 512], ["rows", 2.99e9], ['rows{kind="in_bytes"}', 1234]];
  assert.deepEqual(shown.map(([name, value]) => targetValue(name, value)), ["2.99 GB", "512 B", "2.99 G", "1,230"]);
});

test("a drift shows in the runs of one test", () => {
  const runs = [150, 140, 900, 120, 110, 100].map((p95, i) => ({ name: "shop", p95, verdict: i === 2 ? "stopped" : "passed" }));

  assert.equal(driftOf(trendOf(runs)), "p95 went from 110 ms to 150 ms (+36 %)");
  assert.deepEqual(trendOf([...runs, { name: "other", p95: 1, verdict: "passed" }]), []);
});
