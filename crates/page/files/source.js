// The one way to data: the only module that knows of HTTP and of the API's names. What it gives is in seconds of the
// run; latencies in ms; dates in ms since 1970; rates per second; shares from 0 to 1. Null is what is not known.

import { Shaper } from "./shaper.js";

let signIn = null,
  signing = null; // One question for all that wait for its answer.
/** Has `ask` called when the gate wants a token. */
export const onSignIn = ask => (signIn = ask);

async function reach(path, options) {
  const answer = await fetch(`/api/v1/${path}`, options).catch(() => null);
  if (answer?.ok) return answer;
  if (!answer) throw new Error("No response from the gate.");
  const { detail } = await answer.json().catch(() => ({}));
  if (answer.status !== 401 || path === "login") {
    throw Object.assign(new Error(detail ?? `${answer.status} ${answer.statusText}`), { isAnswer: true });
  }
  await (signing ??= signIn().finally(() => (signing = null)));
  return reach(path, options);
}
const get = async path => (await reach(path)).json();

/** Does something, and resolves once that is decided: `jobs/ID/steer`, `jobs/ID/cancel`, `login`. */
export async function act(path, body) {
  const headers = { "content-type": "application/json" },
    answer = await reach(path, { method: "POST", headers, body: JSON.stringify(body) });
  return answer.status === 204 ? null : answer.json();
}

// ---- Runs ----

/** What runs or waits, the newest first. */
export async function list() {
  const live = (await get("jobs")).filter(job => job.state.state !== "ended");
  return live.map(job => ({
    id: job.job,
    name: job.name,
    by: job.client,
    state: job.paused ? "paused" : job.state.state,
    accepted: job.accepted,
    started: job.started,
    datacenters: job.datacenters,
  }));
}

/** A finished run; `change` is how its p95 differs from the baseline's, `noise` how much equal runs differ. */
const runOf = run => ({
  id: run.job,
  name: run.name,
  by: run.client,
  verdict: run.outcome,
  why: run.cause,
  trouble: run.limited ? "generator too slow" : run.partial ? "incomplete" : null,
  labels: run.labels,
  ended: run.ended,
  seconds: run.duration_ms / 1000,
  requests: run.requests,
  failed: run.requests ? run.failed / run.requests : null,
  p95: run.p95_ms,
  change: run.change,
  noise: run.noise,
  isBaseline: run.is_baseline,
});

/**
 * Finished runs, the newest first, by `test`, `outcome` and words to `find`; those behind `before`. Also how many there
 * are of each outcome, and the tests that ran last with their outcomes.
 */
export async function history(filter) {
  const given = Object.entries(filter).filter(([, value]) => value),
    { runs, has_more: hasMore, counts, tests } = await get("history?" + new URLSearchParams(given));
  return { runs: runs.map(runOf), hasMore, counts, tests };
}

const inMs = unit => unit === "seconds";

/**
 * What changed from one run to another: { before, after, headline, conditions, changes }. Without the first, it is the
 * baseline of the second, or the run before it; null if there is none.
 */
export async function compare(before, after) {
  const found = await get(`jobs/${after}/compare${before ? "?with=" + before : ""}`);
  const change = ({ name, unit, before: a, after: b, noise, is_real: isReal, is_worse: isWorse, is_uncertain: isUncertain }) => {
    const factor = inMs(unit) ? 1000 : 1;
    return { name, unit: inMs(unit) ? "ms" : "share", a: a * factor, b: b * factor, noise, isReal, isWorse, isUncertain };
  };
  return found && { ...found, changes: found.changes.map(change) };
}

// ---- Test files ----

/** Tests to start from: [{ name, about, text }]. */
export const tests = () => get("tests");

/** What is wrong with a test file, and what it would need. Lines and columns count from 0. */
export async function check(text, variables) {
  const found = await act("tests/check", { text, variables }),
    shaper = new Shaper();
  const problem = ({ text, notes, is_error: isError, line, column, width, fix }) =>
    ({ text, notes, isError, line: line == null ? null : line - 1, at: column - 1, width, fix });
  const datacenter = ({ name, share, cores, free_cores: free }) => ({ name, share, cores, free });
  if (found.plan) shaper.plan(found.plan);
  return {
    problems: found.problems.map(problem),
    variables: found.variables,
    plan: shaper.known ?? null,
    requests: found.requests,
    isExact: found.is_exact,
    datacenters: found.datacenters.map(datacenter),
  };
}

/** Starts a test file; the same one twice if it is asked twice. */
export const submit = (text, variables) => act("tests/run", { text, variables, key: crypto.randomUUID() });

// ---- The cluster ----

const WELL = ["healthy", "busy"]; // Busy has no free core, which is no trouble.

/** How the cluster is, in a word if that is not well, and how many cores are free. */
export async function health() {
  const places = await get("datacenters"),
    ill = places.filter(({ health }) => !WELL.includes(health)),
    trouble = ill.length ? `${ill.length} of ${places.length} datacenters ${ill[0].health}` : null;
  return { trouble, free: places.reduce((sum, place) => sum + place.free_cores, 0) };
}

/** Gates, datacenters with their workers, and runs that wait for cores. */
export async function cluster() {
  const [view, nodes, live] = await Promise.all([get("cluster"), get("nodes"), list()]),
    named = id => nodes.find(({ node }) => node === id)?.name || id;
  const worker = ({ node: id, state, cores, free_cores: free, software: version, name }) =>
    ({ id, name: name || id, state, cores, free, version });
  const datacenter = ({ datacenter: name, health, reason, leader, voters, free_cores: free }) => {
    const workers = nodes.filter(node => node.role === "worker" && node.datacenter === name).map(worker);
    workers.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    return { name, health, reason, isWell: WELL.includes(health), leader: named(leader), managers: voters.length, free, workers };
  };
  const owns = id => view.owners.find(({ gate }) => gate === id)?.live.length ?? 0;
  return {
    quorum: view.quorum,
    gates: view.gates.map(({ node, name, is_reached: isReached, leads, votes, software: version }) =>
      ({ name: name || node, isReached, leads, votes, version, owns: owns(node) })),
    datacenters: view.datacenters.map(datacenter),
    waiting: live.filter(({ state }) => state === "queued"),
  };
}

// ---- A run ----

/**
 * A run as it goes: ["plan", …] first, then ["window", …], ["event", …] and ["view", …] each second, and ["end"].
 * Windows and events may come again, and replace the first. ["link", { since, text }] tells that the
 * connection was lost, ["link", null] that there is one again.
 */
export async function* run(id) {
  const shaper = new Shaper();
  let last = null,
    since = null,
    pause = 250;
  for (;;) {
    try {
      const { body } = await reach(`jobs/${id}/events?charts`, { headers: last ? { "last-event-id": last } : {} });
      since = null;
      yield ["link", null];
      for await (const message of messages(body)) {
        last = message.id ?? last;
        pause = 250;
        yield* shaper[message.event]?.(JSON.parse(message.data)) ?? [];
        if (message.event === "summary") {
          const baseline = await compare(null, id).catch(() => undefined);
          yield ["view", { ...shaper.last, baseline }];
        }
        if (message.event === "end") return;
      }
    } catch (error) {
      if (error.isAnswer) throw error;
    }
    since ??= Date.now();
    yield ["link", { since, text: "no response from the gate" }];
    await new Promise(resolve => setTimeout(resolve, pause));
    pause = Math.min(2 * pause, 8000);
  }
}

/** Server-sent events by hand, since an EventSource that is made anew cannot say what was seen before. */
async function* messages(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const blocks = (text + part.value).split("\n\n");
    text = blocks.pop();
    for (const block of blocks) {
      const message = Object.fromEntries(block.split("\n").map(line => line.split(/: ?(.*)/s, 2)));
      if (message.data) yield message;
    }
  }
}

/** Where a run lies as a file: its `report` in HTML, or its `results` in JSON. */
export const file = (id, kind) => `/api/v1/jobs/${id}/${kind}`;
