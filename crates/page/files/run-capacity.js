// A search for capacity: latency over load, and its trials.

import { Chart, GUTTER } from "./chart.js";
import { $, h, show } from "./dom.js";
import { count, duration, rate, share } from "./format.js";
import { latency, rowHead, table } from "./parts.js";
import { logRange, logTicks, wholeTicks } from "./scale.js";

/**
 * @typedef {{ job: string, kind: string, rate: number, outcome: string, reason: string, measured_s: number, requests: number,
 *   failed: number, p50_us: number, p95_us: number, p99_us: number, took_s?: number, without?: string }} Trial
 */
/**
 * @typedef {{ holds: number | null, fails: number | null, ended: string | null, text: string,
 *   failing_job?: string, trials: Trial[] }} Capacity
 */
/** @typedef {{ failingTrial: (job: string) => string | null, search?: string | false }} TrialLinks */
/** @typedef {{ figure: string, limit: number | null, step: number | null }} Goal */

/** @type {Record<string, string>} */
const TRIAL_KINDS = { short: "search", long: "confirmation", recovery: "recovery", experiment: "with all steps" };
const CURVES = /** @type {const} */ ([["p50_us", "p50"], ["p95_us", "p95"], ["p99_us", "p99"]]);

const LEGEND_AND_LABEL_WIDTH = 220;

/** @type {Chart | null} */
let capacityChart = null;

/** @param {{ plan: { id: string }, view: { capacity?: Capacity, thresholds: Goal[] } }} run @param {TrialLinks} source */
export function drawCapacity({ plan, view: { capacity, thresholds } }, source) {
  $("capacity-part")?.toggleAttribute("hidden", !capacity);
  if (!capacity) return;
  const { trials, failing_job: failing } = capacity,
    href = failing && failing !== plan.id && source.failingTrial(failing);
  show("trial-links",
    href && h("li", h("a.data", { href }, `Open the failed trial at ${rate(capacity.fails)}`)),
    source.search && h("li", h("a.data", { href: source.search }, "Back to the capacity search")));
  show("capacity-say", "The latency of each trial by its rate, in iterations per second. A ✗ marks a trial that failed.");
  show("trials-say", `All ${trials.length} trials`);
  show("trials", table([
    ["rate", "", (/** @type {Trial} */ trial) => rowHead(rate(trial.rate))],
    ["purpose", "wraps", (/** @type {Trial} */ { kind, without }) => without ? `without ${without}` : TRIAL_KINDS[kind]],
    ["duration", "n w2", (/** @type {Trial} */ trial) => count(trial.measured_s) + " s"],
    ["p95", "n", (/** @type {Trial} */ trial) => latency(trial.p95_us / 1000)],
    ["error rate", "n w2", (/** @type {Trial} */ { failed, requests }) => share(failed / requests)],
    ["result", "wraps", (/** @type {Trial} */ { outcome, reason }) =>
      outcome === "holds" ? "✓ passed" : outcome === "fails" ? h("span.bad", "✗ " + reason) : h("span.ours", "! " + reason)],
  ], trials));
  const counted = trials.filter(({ kind, outcome, p50_us: p50 }) => ["short", "long"].includes(kind) && ["holds", "fails"].includes(outcome) && p50 > 0),
    goal = thresholds.find(({ figure, step }) => figure.startsWith("latency.") && step == null);

  // The curve is the answer of a search that has ended. The page of another trial shows that trial over time.
  if (!capacity.ended || !counted.length) return;
  $("capacity-figure")?.removeAttribute("hidden");
  $("overview-chart")?.setAttribute("hidden", "");
  (capacityChart ??= curveOf(capacity, counted, goal)).redraw();
}

/** @param {Capacity} capacity @param {Trial[]} trials @param {Goal | undefined} goal */
function curveOf({ holds }, trials, goal) {
  // The last trial at a rate is the longest.
  const points = [...new Map(trials.map(trial => [trial.rate, { ...trial, x: trial.rate }])).values()].sort((a, b) => a.x - b.x),
    peak = points[points.length - 1].x * 1.05,
    [least, most] = [Math.min(...trials.map(trial => trial.p50_us)), Math.max(...trials.map(trial => trial.p99_us))],
    range = logRange(least / 1200, (most * 1.2) / 1000);
  const draw = (/** @type {Chart} */ c) => {
    c.grid(logTicks([range[0], range[1]]), duration);
    c.axis(wholeTicks(peak), rate, "center");
    if (goal?.limit && goal.limit < range[1] && goal.limit > range[0]) {
      c.across(goal.limit, { tone: "bad", dash: [2, 3] });
      c.text(goal.figure.slice("latency.".length) + " threshold", 4, c.y(goal.limit) - 8, { tone: "bad" });
    }
    if (holds) {
      c.upright(holds, { tone: "ink", dash: [3, 2] });
      const isBesideLegend = c.x(holds) < LEGEND_AND_LABEL_WIDTH;
      const [x, y, align] = isBesideLegend ? [c.x(holds) + 6, c.bottom - 8, "left"] : [c.x(holds) - 6, 8, "right"];
      c.text("passed at " + rate(holds), x, y, { tone: "ink", align, weight: 600 });
    }
    CURVES.forEach(([name, tone], i) => {
      c.line(points, (/** @type {Trial} */ trial) => trial[name] / 1000, { tone, width: name === "p95_us" ? 2 : 1 });
      c.text(name.slice(0, 3), 4 + 32 * i, 8, { tone, weight: 600 });
    });
    for (const { rate: x, p95_us: p95, outcome } of trials)
      c.text(outcome === "holds" ? "●" : "✗", c.x(x), c.y(p95 / 1000), { tone: outcome === "holds" ? "data" : "bad", align: "center" });
  };
  return new Chart($("capacity"), { height: 124, foot: 22, gutter: GUTTER, isLog: true, span: () => [0, peak], range: () => range, draw });
}
