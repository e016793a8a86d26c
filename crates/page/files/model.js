// The planned load of a run, and the sentences about a job that is still running. A finished run has its sentences in
// `view.report`. These are pure functions, which describe emphasis with `h`.

import { h } from "./dom.js";
import { amount, capital, count, digits, duration, many, moment, rate, share } from "./format.js";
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

/** Whether metrics can be plotted by planned load: it must vary, and must cover all workflows that the metrics cover. */
export const hasLoadAxis = plan => !plan.isPartial && !isSteady(plan);

// ---- Thresholds and the verdict ----

export const isOver = view => ["finished", "failed", "stopped"].includes(view.state),
  isBroken = threshold => threshold.since != null,
  /** A failure of the load as such is a sentence. */
  isSentence = threshold => threshold.limit == null;

const SHOWN = { ms: duration, share, number: x => (Math.abs(x) < 1000 ? digits(x) : count(x)) };
export const shown = (threshold, value = threshold.value) => (value == null ? "–" : SHOWN[threshold.unit](value));

/** How much of its limit a figure has used: more than 1 is broken, whichever way the rule goes. */
export const used = ({ isLeast, limit, value }) => (value == null ? 0 : isLeast ? limit / value : value / limit);
/** Whether nothing was measured that it speaks of. */
export const isSilent = threshold => threshold.value == null;

/** How far a threshold is from its limit: "52 % above the limit", "2.30× the limit". */
export function distance(threshold) {
  const ratio = threshold.value / threshold.limit;
  if (threshold.notJudged) return "inconclusive: " + threshold.notJudged;
  if (isSilent(threshold)) return "no data yet";
  if (!Number.isFinite(ratio) || /[=!]=/.test(threshold.expect) || (isBroken(threshold) && used(threshold) <= 1))
    return isBroken(threshold) ? "failing" : "passing";
  if (ratio === 1) return "at the limit";
  if (ratio >= 2) return digits(ratio) + "× the limit";
  return `${Math.round(Math.abs(ratio - 1) * 100)} % ${ratio > 1 ? "above" : "below"} the limit`;
}

/** The thresholds that the user has written. Only these can make a test pass. */
const written = view => view.thresholds.filter(threshold => !threshold.isImplicit);

/** "all 4 thresholds pass", "the threshold passes". */
const allPass = view => {
  const n = written(view).length,
    silent = written(view).filter(isSilent).length;
  if (silent) return `no data for ${silent} of ${many(n, "threshold")}`;
  const inconclusive = written(view).filter(threshold => threshold.notJudged).length;
  if (inconclusive) return `${inconclusive} of ${many(n, "threshold")} cannot be evaluated yet`;
  return n > 1 ? `all ${n} thresholds pass` : "the threshold passes";
};

function worst(view) {
  const broken = view.thresholds.filter(isBroken),
    threshold = broken.find(isSentence) ?? broken[0];
  if (!threshold || isSentence(threshold)) return threshold?.name;
  if (isSilent(threshold)) return `no data for ${threshold.name}`;
  return `${threshold.name} is ${shown(threshold)} (limit ${shown(threshold, threshold.limit)})`;
}

const VERDICT_STYLES = {
  PASSED: { sign: "✓ " },
  FAILED: { sign: "✗ ", tone: "bad" },
  INCONCLUSIVE: { sign: "! ", tone: "ours" },
  DONE: { sign: "" },
};

/** Styles the verdict of a report. That of a capacity search has no word. */
function styledHeadline({ word, reason: text }) {
  if (!word) return { word: text };
  const { sign, tone } = VERDICT_STYLES[word] ?? { sign: "■ ", tone: "ours" };
  return { word: sign + capital(word.toLowerCase()), tone, text };
}

/** The sentence at the top: { tone, word, text }. */
export function verdict(view) {
  if (view.report) return styledHeadline(view.report.verdict);
  const [word, tone, text] =
    view.state === "waiting" ? [view.starts]
    : view.late ? ["! Not reliable", "ours", "the load generator is the bottleneck"]
    : worst(view) ? ["✗ Failing", "bad", worst(view)]
    : !written(view).length ? ["Running", "", "the test has no thresholds"]
    : ["✓ On track", "", allPass(view)];
  return { word, tone, text };
}

/** The line under the verdict of a running job: since when it fails, or which threshold is closest to its limit. */
export function because({ state, waits, thresholds }) {
  if (state === "waiting") return waits;
  const measured = thresholds.filter(threshold => !isSentence(threshold) && !threshold.notJudged),
    failing = measured.find(isBroken),
    [near] = measured.toSorted((a, b) => used(b) - used(a));
  if (failing) return `Failing since ${moment(failing.since)}.`;
  return near && !isSilent(near) ? `Closest to its limit: ${near.name} is ${shown(near)} (limit ${shown(near, near.limit)}).` : "";
}

/** The gate's comparison of a finished run with its baseline, unless the result has its own. */
export function baselineOf({ baseline, comparison: ownComparison }) {
  if (baseline === undefined || ownComparison) return null;
  if (!baseline) return "No baseline: no earlier run of this test has completed.";
  if (baseline.refusal) return h("span.ours", "Cannot load the baseline: " + baseline.refusal);
  const { word, tone, text } = comparison(baseline),
    link = h("a", { href: `compare.html?before=${baseline.before}&after=${baseline.after}` }, "See the comparison");
  return ["Compared with the baseline: ", h("span", { class: tone }, word), ` (${text.replaceAll("`", "")}). `, link];
}

// ---- Two runs ----

const RESULTS = {
  worse: ["✗ Worse", "bad"],
  better: ["✓ Better", ""],
  no_change: ["✓ No change", ""],
  no_clear_change: ["✓ No clear change", ""],
  inconclusive: ["! Inconclusive", "ours"],
  not_comparable: ["! Not comparable", "ours"],
};

/** The sentence over two runs: { tone, word, text }. */
export function comparison({ outcome, reason: text }) {
  const [word, tone] = RESULTS[outcome];
  return { word, tone, text };
}

/** "2.34×", "+93 %", "−8 %". */
export function changeOf({ a, b }) {
  const ratio = b / a,
    percent = Math.round(Math.abs(ratio - 1) * 100);
  return ratio >= 2 ? digits(ratio) + "×" : `${percent === 0 ? "" : ratio > 1 ? "+" : "−"}${percent} %`;
}
