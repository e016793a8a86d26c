import assert from "node:assert/strict";
import { test } from "node:test";
import { chapters, idleTotals, inJob, testTime } from "../files/idle.js";

// At the test's seconds 0, 10, and 15.
const IDLE = [{ from: 0, to: 1, cause: "waiting" }, { from: 11, to: 31, cause: "waiting" }, { from: 36, to: 40, cause: "paused" }];

test("times convert both ways", () => {
  assert.deepEqual([0.5, 6, 20, 31, 41].map(at => testTime(IDLE, at)), [null, 5, null, 10, 16]);
  assert.deepEqual([inJob(IDLE, 0, 10), inJob(IDLE, 10, 20)], [[1, 11], [31, 45]]);
});

test("long waits and pauses are named, and divide stages", () => {
  assert.deepEqual(chapters(IDLE, [[0, 10, "to 5"], [10, 20, "hold"]]),
    [[1, 11, "to 5"], [11, 31, "waiting"], [31, 36, "hold"], [36, 40, "paused"], [40, 45, "hold"]]);
  assert.deepEqual([idleTotals(IDLE), idleTotals(IDLE.slice(0, 1))], [[["waiting", 21], ["paused", 4]], []]);
});
