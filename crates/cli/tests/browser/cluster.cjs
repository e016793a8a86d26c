// The answers of a gate in a cluster with a lost worker, a draining one, shared cores, and a run that waits.
"use strict";

const [PEAK, SOAK, BURST, SMOKE] = [..."abcd"].map(last => "job_01m8a17v99eebbzvsdzyjrxsh" + last),
  DAY = 864e5;

/** Seats are [seat, job, cores, busy]. */
function worker(datacenter, name, seats = [], more = {}) {
  const taken = [...new Map(seats.map(([seat, , cores]) => [seat, cores])).values()].reduce((a, b) => a + b, 0);
  return {
    node: "node_" + name, name, datacenter, role: "worker", state: "ready", is_fresh: true, software: "0.9.2",
    cores: 8, free_cores: 8 - taken, lost: false, silent_ms: 200, vus: 270 * taken, lag_us: taken ? 180 + 15 * taken : null,
    signals: { alive: true, ready: true, progress: true },
    seats: seats.map(([seat, job, cores, busy]) => ({ seat, job, cores, busy })),
    ...more,
  };
}

exports.answers = now => {
  const lost = { state: "silent", lost: true, silent_ms: 240_000, free_cores: 0, signals: { alive: false, ready: false, progress: false } };
  const nodes = [
    worker("eu-central", "eu-01", [[0, PEAK, 4, 72], [1, SOAK, 2, 22]]),
    worker("eu-central", "eu-02", [[0, PEAK, 4, 68], [1, SOAK, 1, 30], [1, SMOKE, 1, 15]]),
    worker("eu-central", "eu-03", [[0, PEAK, 4, 58]]),
    worker("eu-central", "eu-04"),
    worker("us-east", "us-01", [[0, PEAK, 6, 70]]),
    worker("us-east", "us-02", [], lost),
    worker("us-east", "us-03", [[0, SOAK, 4, 24]], { state: "draining", free_cores: 0 }),
    worker("ap-south", "ap-south-1", [[0, PEAK, 4, 60]]),
  ];
  const datacenter = (name, managers, rtt, more) => ({
    datacenter: name, health: "healthy", reason: null, leader: "m-1", voters: ["m-1", "m-2", "m-3"].slice(0, managers),
    free_cores: nodes.filter(node => node.datacenter === name).reduce((sum, node) => sum + node.free_cores, 0),
    cores_wanted: 4, workers_lost: 0, rtt_ms: rtt, waiting: [], ...more,
  });
  const datacenters = [
    datacenter("eu-central", 3, 2),
    datacenter("us-east", 3, 88, {
      health: "degraded", reason: "1 of 3 workers is lost", workers_lost: 1, cores_wanted: 22,
      waiting: [{ job: BURST, cores: 12, wait_ms: 180_000 }],
    }),
    datacenter("ap-south", 1, null),
  ];
  const gate = (name, heard, days) => ({
    node: name, name, is_reached: true, votes: true, leads: name === "eu-1", software: "0.9.2",
    heard_ms_ago: heard, certificate_ends: days && now + days * DAY,
  });
  const job = (id, name, state) => ({ job: id, name, client: "mira", state: { state }, accepted: now - 60_000, started: null, datacenters: [] });
  return {
    nodes,
    datacenters,
    jobs: [job(PEAK, "webshop-peak", "running"), job(SOAK, "search-soak", "running"), job(SMOKE, "smoke", "running"), job(BURST, "login-burst", "queued")],
    cluster: {
      gate: "eu-1",
      gates: [gate("eu-1", null, 71.5), gate("us-1", 200, null), gate("ap-1", 400, 6.5)],
      quorum: { voters: 3, needed: 2, reached: 3, can_decide: true, why: null },
      owners: [{ gate: "eu-1", live: [PEAK, SMOKE] }, { gate: "us-1", live: [SOAK] }, { gate: "ap-1", live: [BURST] }],
      datacenters,
    },
  };
};
