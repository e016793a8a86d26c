import assert from "node:assert/strict";
import { test } from "node:test";
import { ALL, Figures, Windows, byLoad } from "../files/windows.js";

const PLAN = {
  causes: [{ name: "timeout" }, { name: "http_5xx", isAnswered: true }],
  steps: [{ name: "a/get" }, { name: "a/pay" }],
  buckets: { lowest: 1, parts: 16, count: 64 },
};

/** A window with two steps in two datacenters; later ones have a third step, as scripts do. */
function window(at) {
  const steps = at < 150 ? [0, 1] : [0, 1, 2],
    cell = (step, datacenter) => {
      const n = 1 + ((at * 7 + step * 3 + datacenter) % 5);
      return { step, datacenter, planned: n, sent: n, users: 1, longest: 9, failed: [n % 2, 0], latency: [at % 64, n] };
    };
  const cells = steps.flatMap(step => [cell(step, 0), cell(step, 1)]);
  return { at, seconds: 1, load: 10, users: [2, 3], busy: [0.1, 0.2], lag: [1, 2], cells };
}
const all = Array.from({ length: 260 }, (_, at) => window(at));

/** All windows of a range added one by one, as a naive model. */
function sum(from, to, step, datacenter) {
  const figures = new Figures(PLAN);
  for (const { cells } of all.slice(from, to))
    for (const cell of cells)
      if ((step === ALL || cell.step === step) && (datacenter === ALL || cell.datacenter === datacenter)) {
        figures.histogram[cell.latency[0]] += cell.latency[1];
        figures.sent += cell.sent;
      }
  return figures;
}
function assertSame(merged, expected) {
  assert.deepEqual(merged.histogram, expected.histogram);
  assert.equal(merged.sent, expected.sent);
}
function filled(windows, most) {
  const store = new Windows({ ...PLAN, steps: [...PLAN.steps] }, most);
  windows.forEach(window => {
    if (window.cells.some(cell => cell.step === 2) && store.plan.steps.length === 2) store.plan.steps.push({ name: "a/new" });
    store.add(window);
  });
  return store;
}

test("any range, step and datacenter merges exactly, through blocks or not", () => {
  const windows = filled(all);
  for (const [from, to] of [[0, 260], [0, 100], [3, 9], [7, 243], [200, 200]])
    for (const [step, datacenter] of [[ALL, ALL], [1, ALL], [ALL, 1], [0, 0], [2, ALL]])
      assertSame(windows.merge(from, to, step, datacenter), sum(from, to, step, datacenter));
});

test("a window that comes again replaces the older one", () => {
  const windows = filled(all.map((window, i) => (i === 57 ? { ...window, cells: window.cells.slice(0, 1) } : window)));
  windows.merge(0, 260);
  windows.add(all[57]);
  assertSame(windows.merge(0, 260), sum(0, 260, ALL, ALL));
});

test("memory is bounded: old windows become longer, and nothing is lost", () => {
  const windows = filled(all, 100);
  assert(windows.list.length <= 100);
  assert.equal(windows.end, 260);
  assertSame(windows.merge(0, 260), sum(0, 260, ALL, ALL));
  assertSame(windows.merge(0, 260, 2), sum(0, 260, 2, ALL));
});

test("VUs are active also in a window in which no request starts or ends", () => {
  assert.equal(filled([all[0], { ...all[1], cells: [] }]).merge(0, 2).users, 5);
});

test("responses after the end of the load belong to no load", () => {
  const windows = filled([10, 20, 0, 0].map((load, at) => ({ ...all[at], load })));
  assert.deepEqual(byLoad(windows.parts(0, 4, 1), 5).map(({ to }) => to), [10, 20]);
});

test("the backlog after a spike belongs to no load", () => {
  const windows = filled([10, 40, 10, 10].map((load, at) => ({ ...all[at], load })));

  const loads = byLoad(windows.parts(0, 4, 1), 5);

  assert.deepEqual(loads.map(({ to, seconds }) => [to, seconds]), [[10, 1], [40, 1]]);
});

test("long windows leave no empty parts, and a time without load does", () => {
  const store = filled([{ ...window(0), seconds: 10 }, { ...window(10), seconds: 10 }, window(20), window(21), window(24)]),
    parts = store.parts(4, 30, 2).map(({ from, to, seconds }) => [from, to, seconds]);
  assert.deepEqual(parts, [[0, 10, 10], [10, 20, 10], [20, 22, 2], [22, 24, 0], [24, 25, 1]]);
});

test("sends without an acknowledgment count as requests, but not in the latency of all steps", () => {
  const windows = new Windows(PLAN);
  const [cell] = window(0).cells;
  const writes = { ...cell, step: 0, ended: 99, latency: [0, 99], isOneWay: true };
  const response = { ...cell, step: 1, ended: 1, latency: [40, 1] };

  windows.add({ ...window(0), cells: [writes, response] });

  assert.equal(windows.merge(0, 1).requests, 100);
  assert.equal(windows.merge(0, 1).percentile(0.5), windows.merge(0, 1, 1).percentile(0.5));
  assert.equal(windows.merge(0, 1, 0).histogram[0], 99);
});
