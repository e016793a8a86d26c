// From a run's plan, its view (`source.js` has both) and its windows to what the page says: if code can't
// write the sentence, the chart isn't ready. Pure functions; what is emphasised is described with `h`.

import { h } from "./dom.js";
import { about, amount, capital, count, digits, duration, many, moment, rate, share } from "./format.js";
import { ALL } from "./windows.js";

// ---- The plan ----

/** What a load of [second, value] plans for a moment: between its points, values change evenly. */
export function loadAt(load, at) {
  const i = load.findIndex(([t]) => t >= at);
  if (i <= 0) return i ? 0 : load[0][1];
  const [[t0, a], [t1, b]] = [load[i - 1], load[i]];
  return a + ((b - a) * (at - t0)) / (t1 - t0 || 1);
}

/** Whether the plan says how many requests are sent. If not, its load is that of starts or of users. */
export const isCounted = plan => plan.counts === "requests";
const UNITS = { requests: "requests per second", starts: "iterations per second", users: "VUs" };
/** What a load counts; a load as a label, and in a sentence. */
export const unitOf = plan => UNITS[plan.counts];
export const shownLoad = (plan, load) => (plan.counts === "users" ? count(load) : rate(load)),
  saidLoad = (plan, load) => (plan.counts === "users" ? many(load, "VU") : `${amount(load)} ${unitOf(plan)}`);

/** Planned requests per second: starts × requests of a start, of one step or all, in one datacenter or all. */
export function plannedRate(plan, at, step = ALL, datacenter = ALL, scale = {}) {
  const starts = plan.workflows.map(({ name, load }) => loadAt(load, at) * (scale[name] ?? 1)),
    steps = step === ALL ? plan.steps : [plan.steps[step]],
    sum = isCounted(plan)
      ? steps.reduce((sum, { workflow, each }) => sum + starts[workflow] * each, 0)
      : starts.reduce((a, b) => a + b, 0);
  return datacenter === ALL ? sum : sum * plan.datacenters[datacenter].share;
}

/** The planned load wherever it changes its course. It may also jump. */
const corners = (plan, step, datacenter) =>
  plan.workflows.flatMap(({ load }) => load.flatMap(([t]) => [t, t + 1e-6])).map(t => plannedRate(plan, t, step, datacenter));

export const peakRate = (plan, step, datacenter) => Math.max(1, ...corners(plan, step, datacenter));

/** Whether the load stays the same from its start to its end: then there is nothing to see by load. */
export const isSteady = plan => new Set(corners(plan).filter(Boolean).map(load => load.toPrecision(3))).size < 2;

/** Where latency climbs: the first load whose p95 is above 1.5 × the median p95 of lower loads. */
export function knee(byLoad) {
  const loads = byLoad.filter(load => load.requests),
    p95 = loads.map(load => load.percentile(0.95)),
    median = list => list.sort((a, b) => a - b)[list.length >> 1];
  return loads.find((_, i) => i > 9 && p95[i] > 1.5 * median(p95.slice(0, i)))?.from ?? null;
}

// ---- Thresholds and the verdict ----

export const isOver = view => ["finished", "failed", "stopped"].includes(view.state),
  isBroken = threshold => threshold.since != null,
  /** A failure of the load as such is a sentence. */
  isSentence = threshold => threshold.limit == null;
const pass = view => (isOver(view) ? "passed" : "pass"),
  is = view => (isOver(view) ? "was" : "is");

const SHOWN = { ms: duration, share, number: x => (Math.abs(x) < 1000 ? digits(x) : count(x)) };
export const shown = (threshold, value = threshold.value) => (value == null ? "–" : SHOWN[threshold.unit](value));

/** How much of its limit a figure has used: more than 1 is broken, whichever way the rule goes. */
export const used = ({ isLeast, limit, value }) => (value == null ? 0 : isLeast ? limit / value : value / limit);
/** Whether nothing was measured that it speaks of. */
export const isSilent = threshold => threshold.value == null;

/** What stands beside a threshold's bar: "52 % over", "2.30× over", "57 % left". */
export function distance(threshold) {
  const part = used(threshold);
  if (threshold.notJudged) return "not judged: " + threshold.notJudged;
  if (isSilent(threshold)) return "no data ";
  if (!Number.isFinite(part)) return isBroken(threshold) ? "over " : "within";
  if (/[=!]=/.test(threshold.expect) || (isBroken(threshold) && part <= 1)) return isBroken(threshold) ? "not met " : "met";
  if (part >= 2) return digits(part) + "× over ";
  return part > 1 ? `${Math.round(part * 100 - 100)} % over ` : `${Math.round(100 - part * 100)} % left`;
}

/** The thresholds that the user has written. Only these can make a test pass. */
const written = view => view.thresholds.filter(threshold => !threshold.isImplicit);

/** "all 4 thresholds pass", "the threshold passed". */
const allPass = view => {
  const n = written(view).length,
    silent = written(view).filter(isSilent).length;
  if (silent) return `no data for ${silent} of ${many(n, "threshold")}`;
  return n > 1 ? `all ${n} thresholds ${pass(view)}` : `the threshold ${isOver(view) ? "passed" : "passes"}`;
};

export function thresholdsSay(view) {
  const all = view.thresholds.length,
    broken = view.thresholds.filter(isBroken).length;
  if (!all) return "none";
  if (broken) return `${broken} of ${all} failed`;
  const open = view.thresholds.filter(threshold => threshold.notJudged).length;
  if (open) return `${open} of ${all} not judged`;
  return view.thresholds.some(isSilent) ? "not all have data" : all > 1 && `all ${all} ${pass(view)}`;
}

/** What makes a success worth less than it seems, as the end of its sentence. */
function caveats(view) {
  const failures = view.unjudged ? [`${many(view.unjudged, "request")} failed, which no threshold judges`] : [],
    clauses = [...failures, ...(view.caveats ?? [])];
  return clauses.length ? ", but " + clauses.join(", and ") : "";
}

function worst(view) {
  const broken = view.thresholds.filter(isBroken),
    threshold = broken.find(isSentence) ?? broken[0];
  if (!threshold || isSentence(threshold)) return threshold?.name;
  if (isSilent(threshold)) return `no data for ${threshold.name}`;
  return `${threshold.name} ${is(view)} ${shown(threshold)} (limit ${shown(threshold, threshold.limit)})`;
}

/** The sentence at the top: { tone, word, text }. */
export function verdict(view) {
  const problem = worst(view) ?? view.inconclusive;
  const [word, tone, text] =
    view.state === "waiting" ? [view.starts]
    : ["found", "max_rate"].includes(view.capacity?.ended) && !worst(view) ? ["✓ " + view.capacity.text]
    : view.capacity?.ended === "never_holds" ? ["✗ Failed", "bad", view.capacity.text]
    : view.state === "stopped" ? ["■ " + capital(view.cause)]
    : view.acceptedBy && problem ? ["! Finished", "ours", `the exit code is 0, as in ${view.acceptedBy}, but ${problem}`]
    : view.inconclusive && view.state === "finished" ? ["! Inconclusive", "ours", view.inconclusive]
    : view.late && !isOver(view) ? ["! Not reliable", "ours", "the load generator is the bottleneck"]
    : worst(view) ? [isOver(view) ? "✗ Failed" : "✗ Failing", "bad", worst(view)]
    : view.state === "failed" ? ["✗ Failed", "bad", view.cause]
    : !written(view).length ? [isOver(view) ? "Finished" : "Running", "", "the test has no thresholds" + caveats(view)]
    : [isOver(view) ? "✓ Passed" : "✓ On track", "", allPass(view) + caveats(view)];
  return { word, tone, text };
}

/** The line under it: since when, or what is closest to its limit; and where latency climbs. */
export function because(plan, view, climbsAt) {
  const { state, waits, late, thresholds, cause } = view,
    broken = thresholds.filter(threshold => isBroken(threshold) && !isSentence(threshold)),
    rest = thresholds.filter(threshold => !isBroken(threshold) && !threshold.notJudged).length,
    [near] = thresholds.filter(threshold => !isSentence(threshold) && !threshold.notJudged).toSorted((a, b) => used(b) - used(a));
  if (state === "waiting") return waits;
  if (cause && state === "failed" && verdict(view).text !== cause) return capital(cause) + ".";
  if (late) {
    const delayed = worst(view) ? capital(worst(view)) + ", but the load generator caused part of that. " : "";
    const was = isOver(view) ? "The load generator was the bottleneck. " : "";
    return `${delayed || was}Use more cores or workers for this load.`;
  }
  const others = rest ? `; the other ${rest > 1 ? `${rest} thresholds` : "threshold"} ${rest > 1 || isOver(view) ? pass(view) : "passes"}` : "",
    start = isOver(view) ? "started" : "starts",
    climbs = climbsAt && `Latency ${start} to climb at ${saidLoad(plan, climbsAt)}.`;
  const first = broken.length
    ? `Failed since ${moment(broken[0].since)}${others}.`
    : near && !isSilent(near) && `Closest to its limit: ${near.name} at ${shown(near)} of ${shown(near, near.limit)}.`;
  const limit = view.ramp ?? (view.capacity?.ended ? null : view.capacity);
  return [limit && limit.text + ".", first, !limit && !view.findings?.length && climbs].filter(Boolean).join(" ");
}

// ---- Trust: always these, always in this order ----

const ours = (strong, text) => h("span.ours", h("b", "! " + strong), text),
  silentOnes = ({ plan, view }) => plan.datacenters.filter((_, i) => view.datacenters[i].silent != null);

/** What limits the quality of the data: { rows: [name, text], says, isBad }. */
export function trust(run) {
  const { view, link, events } = run,
    gaps = events.filter(event => event.gap).length,
    lacksLoad = view.account?.some(({ causes }) => causes.some(({ side }) => side !== "user")) || view.dropped > 0,
    flaw = gaps ? (gaps > 1 ? gaps + " gaps" : "one gap") + " in the load" : lacksLoad ? "some load is missing"
      : view.notes?.length ? "see the notes below" : null;
  const bad = view.inconclusive ? "the test did not take place as written"
    : view.thresholds.some(threshold => threshold.notJudged) ? "not enough for all thresholds"
    : view.unanswered ? `${many(view.unanswered, "request")} without an answer`
    : view.late ? "latency is not reliable"
    : link ? "these metrics are outdated"
    : silentOnes(run).length ? "one datacenter is missing" : view.lacks;
  const rows = { Load: load, Generator: generator, Gaps: gapsOf, Data: data, ...(view.baseline !== undefined && !view.comparison && { Baseline: baselineOf }) };
  return { rows: Object.entries(rows).map(([name, text]) => [name, text(run)]), says: bad ?? flaw ?? "good", isBad: !!(bad ?? flaw) };
}

function load(run) {
  const { inFlight } = run.view;
  if (!inFlight?.requests) return sentLoad(run);
  return [sentLoad(run), `; ${count(inFlight.requests)} in flight, the oldest for ${duration(inFlight.oldest)}`];
}
function sentLoad({ plan, view: { account = [], iterations, dropped }, total: { sent, planned } }) {
  const missing = account.flatMap(({ workflow, planned, causes }) =>
    causes.filter(({ side }) => side !== "user").map(({ amount, text }) => ({ workflow, part: amount / planned, text })));
  const [most] = missing.toSorted((a, b) => b.part - a.part);
  if (most) return ours(`${share(most.part)} of ${most.workflow} is missing`, `: ${most.text}`);
  if (isCounted(plan) && planned >= 1) {
    return [h("b", share(sent / Math.round(planned))), ` of the planned load was sent: ${about(sent)} of ${about(planned)} requests`];
  }
  if (!dropped) return `✓ ${many(iterations, "iteration")} completed, none dropped`;
  return ours(`${share(dropped / (iterations + dropped))} dropped`, `: ${many(dropped, "iteration")}`);
}
function generator({ view: { late, missed, lag, unmeasured }, total }) {
  const figures = `lag p99 ${duration(lag)}, busiest core ${share(total.busy)}` + (unmeasured ? `; not measured: ${unmeasured}` : "");
  if (missed && (!late || late.why === missed)) return [ours("did not send all load", ": "), missed];
  return late ? [ours("too slow", ": "), late.why ?? figures] : "✓ kept up: " + figures;
}
function gapsOf({ plan, events, total, windows }) {
  const gaps = events.filter(event => event.gap),
    seconds = gaps.reduce((sum, { at, to }) => sum + (to ?? windows.end) - at, 0),
    where = [...new Set(gaps.map(({ gap }) => plan.datacenters[gap.datacenter].name))].join(" and ");
  if (!gaps.length) return "✓ none";
  const cause = gaps.length > 1 ? `${gaps.length} gaps` : `${gaps[0].gap.cause} at ${moment(gaps[0].at)}`,
    lost = isCounted(plan) && `; ${many(Math.round(total.planned - total.sent), "request")} not sent`;
  return [ours(`${Math.round(seconds)} s`, ` in ${where}: `), cause, lost];
}
function data({ plan, view, link, windows }) {
  const all = plan.datacenters.length,
    [silent] = silentOnes({ plan, view });
  if (link) return h("span.ours", `! ${link.age} s old: ${link.text}; the run continues`);
  if (view.lacks) return ours(view.lacks);
  if (!silent && isOver(view)) return `✓ complete, from ${all > 1 ? `all ${all} datacenters` : plan.datacenters[0].name}`;
  const from = all > 1 ? `all ${all} datacenters report` : "the datacenter reports",
    age = Math.max(0, view.elapsed - windows.end);
  if (!silent) return `✓ ${from}, ${age.toFixed(1)} s old`;
  const since = moment(view.datacenters[plan.datacenters.indexOf(silent)].silent);
  const text = `no data from ${silent.name} since ${since}, so it is not included below`;
  return [ours(`${all - 1} of ${all} datacenters: `), text];
}
function baselineOf({ view: { baseline } }) {
  if (!baseline) return "none: no earlier run of this test has completed";
  if (baseline.refusal) return ours("not known", ": " + baseline.refusal);
  const { before, after, headline } = baseline,
    worst = baseline.changes.find(({ isReal, isWorse }) => isReal && isWorse),
    says = worst ? ["! Worse: ", headline.replace(/^.*?: /, "")]
      : baseline.inconclusive ? "? cannot tell: " + baseline.inconclusive : "✓ nothing got worse";
  return [h(worst ? "span.bad" : "span", says), " ", h("a", { href: `compare.html?before=${before}&after=${after}` }, "Compare")];
}

// ---- Two runs ----

const RESULTS = {
  WORSE: ["✗ Worse", "bad"],
  BETTER: ["✓ Better", ""],
  "NO CHANGE": ["✓ No change", ""],
  "NOT CONCLUSIVE": ["! Not conclusive", "ours"],
  "NOT COMPARABLE": ["! Not comparable", "ours"],
};

/** The sentence over two runs: { tone, word, text }. */
export function comparison({ headline }) {
  const [, result, text] = headline.match(/^(.*?): (.*)$/s),
    [word, tone] = RESULTS[result] ?? [result, ""];
  return { word, tone, text };
}

/** "2.34×", "+93 %", "−8 %". */
export function changeOf({ a, b }) {
  const ratio = b / a,
    percent = Math.round(Math.abs(ratio - 1) * 100);
  return ratio >= 2 ? digits(ratio) + "×" : `${percent === 0 ? "" : ratio > 1 ? "+" : "−"}${percent} %`;
}
