// The past runs of one test as a chart, in which a slow drift can be seen.

import { Chart, GUTTER } from "./chart.js";
import { $, h, show } from "./dom.js";
import { day, duration } from "./format.js";
import { roundUp } from "./scale.js";

/** @typedef {{ id: string, name: string, verdict: string, ended: number, p95: number | null, isBaseline: boolean }} PastRun */
/** @typedef {PastRun & { x: number, p95: number }} TrendPoint */

/** Fewer runs show no trend. */
const TREND_MIN = 3;
/** @type {Record<string, [sign: string, tone: string]>} */
const TREND_MARKS = { failed: ["✗", "bad"], inconclusive: ["!", "ours"] };

/** @type {TrendPoint[]} */
let points = [];
/** @type {Chart | null} */
let chart = null;

/**
 * The runs that ran to their end, oldest first, if they all are of one test.
 * @param {PastRun[]} runs The newest first.
 * @returns {TrendPoint[]}
 */
export function trendOf(runs) {
  const ended = runs.flatMap(({ p95, ...run }) => (p95 == null || run.verdict === "stopped" ? [] : { ...run, p95 }));
  if (ended.length < TREND_MIN || ended.some(({ name }) => name !== ended[0].name)) return [];
  return ended.toReversed().map((run, i) => ({ ...run, x: i + 0.5 }));
}

const trendTop = () => roundUp(Math.max(...points.map(run => run.p95)));

/** @param {Chart} c */
function drawRuns(c) {
  const baseline = points.find(run => run.isBaseline),
    top = trendTop();
  c.grid([0, top / 2, top], duration);
  if (baseline) {
    c.across(baseline.p95, { tone: "ink", dash: [3, 2] });
    c.text("baseline", c.width, c.y(baseline.p95) + 12, { tone: "ink", align: "right" });
  }
  c.line(points, (/** @type {TrendPoint} */ run) => run.p95, { tone: "data", width: 1.5 });
  for (const { x, p95, verdict } of points) {
    const [sign, tone] = TREND_MARKS[verdict] ?? ["●", "data"];
    c.text(sign, c.x(x), c.y(p95), { tone, align: "center", weight: 600 });
  }
  const [first, last] = [points[0], points[points.length - 1]].map(run => day(run.ended, Date.now()));
  c.text(first, 0, c.bottom + 12);
  c.text(last, c.width, c.bottom + 12, { align: "right" });
}

/** @param {PastRun[]} runs The newest first. */
export function drawTrend(runs) {
  const host = $("trend");
  points = trendOf(runs);
  $("trend-part")?.toggleAttribute("hidden", !points.length);
  if (!points.length || !host) return;
  show("trend-say", h("b", "p95"), ` in ${points.length} runs of ${points[0].name}. Select a run to open it.`);
  const range = () => [0, trendTop() * 1.04],
    draw = (/** @type {Chart} */ c) => points.length && drawRuns(c);
  const shown = (chart ??= new Chart(host, { height: 140, foot: 22, gutter: GUTTER, span: () => [0, points.length], range, draw }));
  host.onclick = ({ offsetX }) => {
    const run = points[Math.floor((offsetX / shown.width) * points.length)];
    if (run) location.href = "run.html?run=" + run.id;
  };
  shown.redraw();
}
