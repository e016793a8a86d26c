import assert from "node:assert/strict";
import { test } from "node:test";
import { logRange, logTicks, roundTime, roundUp, scale, timeTicks, wholeTicks } from "../files/scale.js";

test("a scale maps values to pixels and back", () => {
  const y = scale([0, 100], [200, 0]);
  assert.deepEqual(
    [0, 25, 100].map(value => y(value)),
    [200, 150, 0],
  );
  assert.equal(y.value(150), 25);
  const log = scale([1, 1000], [0, 300], true);
  assert.deepEqual(
    [1, 10, 1000].map(value => Math.round(log(value))),
    [0, 100, 300],
  );
  assert(Math.abs(log.value(100) - 10) < 1e-9);
});

test("tops are round, and so are their quarters", () => {
  assert.deepEqual([0, 1, 7, 1201, 119_990, 120_400, 130_000].map(roundUp), [1, 1, 8, 1200, 120_000, 120_000, 160_000]);
});

test("loads have whole ticks, none of them twice", () => {
  assert.deepEqual([1, 2, 4, 5, 100, 1000].map(wholeTicks), [[1], [1, 2], [2, 4], [2, 4], [40, 80], [400, 800]]);
});

test("log scales have few ticks, and none that would be cut off", () => {
  assert.deepEqual(logTicks([1.5, 3000]), [10, 100, 1000]);
  assert.deepEqual(logTicks([50, 700]), [100, 200, 500]);
  assert.deepEqual(logRange(1.62, 2400), [1.5, 3000]);
});

test("time has round steps, also within a range", () => {
  assert.equal(roundTime([0, 3600], 600), 10);
  assert.deepEqual(timeTicks([0, 600], 10), [0, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600]);
  assert.deepEqual(timeTicks([152, 331], 7), [180, 210, 240, 270, 300, 330]);
});

test("a log scale has at least two ticks, however close its values are", () => {
  for (let low = 0.05; low < 5000; low *= 1.07)
    for (const factor of [1.01, 1.3, 2, 5, 40, 300]) {
      const range = logRange(low, low * factor);
      assert(logTicks(range).length >= 2, `${range}: ${logTicks(range)}`);
    }
});
