// The one way to data: the only module that knows of HTTP and of the API's names. What it gives is in seconds of the
// run; latencies in ms; dates in ms since 1970; rates per second; shares from 0 to 1. Null is what is not known.

import { Shaper } from "./shaper.js";
import { storeToken, storedToken } from "./token.js";

let signIn = null,
  signing = null; // One question for all that wait for its answer.
/** Has `ask` called when the gate wants a token. */
export const onSignIn = ask => (signIn = ask);

let tellOutdated = () => {};
/** Has `tell` called after each read, with the reason why the gate's data may be outdated, or with null. */
export const onOutdated = tell => (tellOutdated = tell);

async function reach(path, options, newToken) {
  const token = newToken ?? storedToken(),
    headers = { ...options?.headers, ...(token && { authorization: `Bearer ${token}` }) },
    answer = await fetch(`/api/v1/${path}`, { ...options, headers }).catch(() => null);
  if (answer?.ok && !options?.method) tellOutdated(answer.headers?.get("hyperscale-outdated") ?? null);
  if (answer?.ok) return answer;
  if (!answer) throw new Error("No response from the gate.");
  const { detail } = await answer.json().catch(() => ({})),
    isPassing = [429, 502, 503, 504].includes(answer.status),
    refusal = Object.assign(new Error(detail ?? `${answer.status} ${answer.statusText}`), { isAnswer: true, isPassing });
  if (answer.status !== 401 || newToken != null) throw refusal;
  await (signing ??= signIn(refusal).finally(() => (signing = null)));
  return reach(path, options);
}
const get = async path => (await reach(path)).json();

/**
 * Keeps a token for all later requests, if the gate accepts it.
 * @param {string} token
 */
export async function useToken(token) {
  await reach("datacenters", undefined, token);
  storeToken(token);
}

/** Does something, and resolves once that is decided: `jobs/ID/steer`, `jobs/ID/cancel`. */
export async function act(path, body, signal) {
  const headers = { "content-type": "application/json" },
    answer = await reach(path, { method: "POST", headers, body: JSON.stringify(body), signal });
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
 * What changed from one run to another: { before, after, outcome, reason, conditions, changes }. Without the first, it is the
 * baseline of the second, or the run before it; null if there is none.
 */
export async function compare(before, after) {
  const found = await get(`jobs/${after}/compare${before ? "?with=" + before : ""}`);
  const change = ({ name, unit, before: a, after: b, noise, is_real: isReal, is_worse: isWorse, is_uncertain: isUncertain }) => {
    const factor = inMs(unit) ? 1000 : 1;
    return { name, unit: inMs(unit) ? "ms" : unit === "/s" ? "rate" : unit === "share" ? "share" : "amount", a: a * factor, b: b * factor, noise, isReal, isWorse, isUncertain };
  };
  return found && { ...found, changes: found.changes.map(change) };
}

// ---- Test files ----

/** Tests to start from: [{ name, about, text, job }]. Only those that have run have a job. */
export const tests = () => get("tests");

/** The test of a run as a draft, with the names of its `private_variables`, and `missing`: sentences about what is not repeated. */
export const testOf = job => get(`jobs/${encodeURIComponent(job)}/test`);

/**
 * What is wrong with a test, and what it would need. A draft is { name, text, variables, files }, with files in Base64
 * by their paths. Lines and columns count from 0.
 */
export async function check(draft, signal) {
  const found = await act("tests/check", draft, signal),
    shaper = new Shaper();
  const problem = ({ text, notes, is_error: isError, line, column, width, fix }) =>
    ({ text, notes, isError, line: line == null ? null : line - 1, at: column - 1, width, fix });
  const datacenter = ({ name, share, cores, free_cores: free }) => ({ name, share, cores, free });
  if (found.plan) shaper.plan(found.plan);
  return {
    problems: found.problems.map(problem),
    variables: found.variables,
    targets: found.targets,
    hasOtherTargets: found.has_other_targets,
    plan: shaper.known ?? null,
    requests: found.requests,
    isExact: found.is_exact,
    assumedLatency: found.assumed_latency_ms,
    datacenters: found.datacenters.map(datacenter),
  };
}

/** Starts a draft. With the same key, it starts only once. */
export const submit = (draft, key) => act("tests/run", { ...draft, key });

// ---- The cluster ----

const WELL = ["healthy", "busy", "idle"]; // Neither a lack of free cores nor of workers is trouble.

function healthOf(places) {
  const ill = places.filter(({ health }) => !WELL.includes(health)),
    lost = places.reduce((sum, place) => sum + (place.workers_lost ?? 0), 0),
    worst = ill.find(({ health }) => health !== "degraded"),
    trouble = worst?.health ?? (lost ? `${lost} lost` : ill[0]?.health);
  return { trouble, free: places.reduce((sum, place) => sum + place.free_cores, 0) };
}

/** How the cluster is, in a word if that is not well, and how many cores are free. */
export const health = async () => healthOf(await get("datacenters"));

/** Gates, datacenters with their workers, live runs, and those that wait for cores. What a gate does not say is null. */
export async function cluster() {
  const [view, nodes, runs] = await Promise.all([get("cluster"), get("nodes"), list()]),
    named = id => nodes.find(({ node }) => node === id)?.name || id;
  const worker = node => ({
    id: node.node,
    name: node.name || node.node,
    state: node.state,
    cores: node.cores,
    free: node.free_cores,
    version: node.software,
    capabilities: node.capabilities ?? null,
    isLost: node.lost ?? false,
    silent: node.silent_ms ?? null,
    signals: node.signals ?? null,
    seats: node.seats ?? null,
    users: node.vus ?? null,
    lag: node.lag_us == null ? null : node.lag_us / 1000,
    leavesIn: node.leaves_in_ms ?? null,
    movedWithin: node.moved_within_ms ?? null,
  });
  const datacenter = place => {
    const { datacenter: name, health, reason } = place,
      workers = nodes.filter(node => node.role === "worker" && node.datacenter === name).map(worker);
    workers.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    return {
      name, health, reason, workers,
      isWell: WELL.includes(health),
      leader: named(place.leader),
      managers: place.voters.length,
      free: place.free_cores,
      lost: Math.max(place.workers_lost ?? 0, workers.filter(({ isLost }) => isLost).length),
      wanted: place.cores_wanted ?? null,
      distance: place.rtt_ms ?? null,
    };
  };
  const gate = gate => ({
    name: gate.name || gate.node,
    isHere: gate.node === view.gate,
    isReached: gate.is_reached,
    leads: gate.leads,
    votes: gate.votes,
    version: gate.software,
    owns: view.owners.find(owner => owner.gate === gate.node)?.live ?? [],
    heard: gate.heard_ms_ago ?? null,
    certificate: gate.certificate_ends ?? null,
  });
  const placed = view.datacenters.flatMap(({ datacenter, waiting = [] }) =>
    waiting.map(({ job, cores, wait_ms: wait, lacks, behind }) => ({ job, datacenter, cores, wait, lacks, behind })));
  const others = runs.filter(({ id, state }) => state === "queued" && !placed.some(({ job }) => job === id));
  return {
    health: healthOf(view.datacenters),
    quorum: view.quorum,
    gates: view.gates.map(gate),
    datacenters: view.datacenters.map(datacenter),
    runs,
    waiting: [...placed, ...others.toReversed().map(({ id }) => ({ job: id, datacenter: null, cores: null, wait: null }))],
  };
}

// ---- A run ----

const PAUSE_MAX = 8000; // Milliseconds between two tries to connect.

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
    let text = "no response from the gate";
    try {
      const { body } = await reach(`jobs/${id}/events?charts`, { headers: last ? { "last-event-id": last } : {} });
      since = null;
      yield ["link", null];
      for await (const message of messages(body)) {
        last = message.id ?? last;
        pause = 250;
        yield* shaper[message.event]?.(JSON.parse(message.data)) ?? [];
        if (message.event === "summary") {
          const baseline = await compare(null, id).catch(({ message }) => ({ refusal: message }));
          yield ["view", { ...shaper.last, baseline }];
        }
        if (message.event === "end") return;
      }
    } catch (error) {
      // A run that has just started may have no owner yet. With nothing to show, the page waits only so long.
      if ((error.isAnswer && !error.isPassing) || (!shaper.known && pause === PAUSE_MAX)) throw error;
      if (error.isAnswer) text = error.message;
    }
    since ??= Date.now();
    yield ["link", { since, text }];
    await new Promise(resolve => setTimeout(resolve, pause));
    pause = Math.min(2 * pause, PAUSE_MAX);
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

/**
 * A run as a file: its `report` in HTML, or its `results` in JSON.
 * @param {string} id
 * @param {"report" | "results"} kind
 * @returns {Promise<Blob>}
 */
export const file = async (id, kind) => (await reach(`jobs/${id}/${kind}`)).blob();

/** The page of the trial of a search that failed. */
export const failingTrial = id => "run.html?run=" + id;
