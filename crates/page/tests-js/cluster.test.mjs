import assert from "node:assert/strict";
import { test } from "node:test";
import { certificateSays, coresOf, inUse, movedSays, troubles, workerSays } from "../files/cluster-model.js";

const WORKER = { state: "ready", cores: 4, free: 4, isLost: false, silent: null, signals: null, seats: null, users: null, lag: null },
  EU = { name: "eu", health: "healthy", reason: null, isWell: true, lost: 0 },
  DAY = 864e5;
const troublesOf = (datacenters, more) => troubles({ quorum: { can_decide: true }, gates: [], datacenters, ...more });

test("a cluster with a lost worker is in trouble, whatever its datacenter says", () => {
  const degraded = { ...EU, name: "us", health: "degraded", reason: "2 of 5 workers are lost", isWell: false, lost: 2 };
  assert.deepEqual(troublesOf([EU]), []);
  assert.deepEqual(troublesOf([{ ...EU, lost: 1 }]), ["One worker is lost in eu"]);
  assert.deepEqual(troublesOf([EU, degraded]), ["2 workers are lost in us", "us is degraded: 2 of 5 workers are lost"]);
  assert.equal(troublesOf([degraded], { quorum: { can_decide: false, why: "no quorum" } })[0], "no quorum");
  assert.deepEqual(troublesOf([EU], { gates: [{ name: "g", isReached: false }] }), ["g is unreachable"]);
});

test("a worker says its worst signal, and only what the gate knows", () => {
  const says = changes => Object.values(workerSays({ ...WORKER, ...changes }, 8_040_000)).join("|"),
    seats = [{ seat: 0, job: "a", cores: 1, busy: 5 }],
    signals = { alive: true, ready: true, progress: true };
  assert.equal(says({}), "4 free|true|idle");
  assert.equal(says({ free: 1 }), "1 free|true|3 of 4 cores in use");
  assert.equal(says({ free: 3, seats, users: 1, lag: 0.272, signals }), "3 free|true|1 VU · 272 µs");
  assert.equal(says({ free: 3, seats: [], users: 0 }), "3 free|true|1 of 4 cores in use");
  assert.equal(says({ state: "draining", free: 0, seats, leavesIn: 40_000 }), "↓ draining|false|leaves within 40 s");
  assert.equal(says({ state: "silent", isLost: true, silent: 240_000 }), "! lost 02:10|false|silent for 4 min");
  assert.equal(says({ signals: { ...signals, progress: false } }), "! no progress|false|idle");
  assert.equal(says({ signals: { ...signals, ready: false } }), "! not ready|false|idle");
});

test("the page says how soon the load of lost workers moved", () => {
  const says = times => movedSays(times.map(movedWithin => ({ ...WORKER, movedWithin })));
  assert.equal(says([null]), "");
  assert.equal(says([null, 10_600]), "The load of the lost worker moved to others within 11 s.");
  assert.equal(says([12_000, 9000]), "The load of 2 lost workers moved to others within 12 s.");
});

test("runs that share a core are in one bar", () => {
  const seats = [{ seat: 2, job: "b", cores: 1, busy: 3 }, { seat: 0, job: "a", cores: 2, busy: 80 }, { seat: 2, job: "c", cores: 1, busy: 4 }],
    jobs = changes => coresOf({ ...WORKER, ...changes }).map(core => core.map(({ job }) => job));
  assert.deepEqual(jobs({ seats, free: 1 }), [["a"], ["a"], ["b", "c"], []]);
  assert.deepEqual(jobs({ free: 3 }), [[null], [], [], []]);
  assert.deepEqual([0, 1, 3].map(free => inUse({ ...WORKER, seats, free })), [4, 3, 1]);
  assert.equal(inUse({ ...WORKER, state: "draining", seats, free: 0 }), 3);
});

test("a certificate that ends soon needs attention", () => {
  assert.deepEqual([71, 6, -3].map(days => certificateSays(days * DAY, 0)), [
    { text: "ends in 71 days", isWell: true },
    { text: "ends in 6 days", isWell: false },
    { text: "ended 3 days ago", isWell: false },
  ]);
});
