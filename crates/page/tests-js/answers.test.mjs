import assert from "node:assert/strict";
import test from "node:test";

// The modules of charts listen for events when they are loaded.
globalThis.addEventListener = () => {};
const { limitMark } = await import("../files/limit.js"),
  { targetValue } = await import("../files/run-causes.js"),
  { trendOf } = await import("../files/runs-trend.js");

/** A ramp to 50 iterations per second, each with two requests. */
test("the charts mark the limit of the result, and no second one", () => {
  assert.equal(limitMark({ holds: 20, holds_in_charts: 40, fails: 22 }).at, 40);
  assert.equal(limitMark({ holds: null, fails: 2 }), null);
  assert.equal(limitMark({ holds: 20, holds_in_charts: 40, fails: null, ended: "not_reached" }), null);
  assert.equal(limitMark(undefined), null);
});

test("bytes have their unit, and large numbers no letter that reads as one", () => {
  const shown = [["heap_bytes", 2.99e9], ["heap_bytes", 512], ["rows", 2.99e9], ['rows{kind="in_bytes"}', 1234]];
  assert.deepEqual(shown.map(([name, value]) => targetValue(name, value)), ["2.78 GiB", "512 B", "2.99 G", "1,230"]);
});

test("a trend has the completed runs of one test", () => {
  const runs = [150, 140, 900, 120, 110, 100].map((p95, i) => ({ name: "shop", p95, verdict: i === 2 ? "stopped" : "passed" }));

  assert.deepEqual(trendOf(runs).map(({ p95 }) => p95), [100, 110, 120, 140, 150]);
  assert.deepEqual(trendOf([...runs, { name: "other", p95: 1, verdict: "passed" }]), []);
});
