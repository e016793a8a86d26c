// The chart on the first screen of a run: load, latency and errors over the whole test. It has no filters, and no
// cursor. The full charts are further down.

import { Chart, GUTTER } from "./chart.js";
import { $ } from "./dom.js";
import { amount, count, duration, moment, timeOrigin } from "./format.js";
import { OLD_BUILD_LINE } from "./measures.js";
import { isCounted } from "./model.js";
import { logRange, logTicks, momentTicks, roundTime, roundUp } from "./scale.js";
import { shadeWarmup } from "./warmup.js";
import { ALL } from "./windows.js";

/** @import { Figures, Windows } from "./windows.js" */
/** @typedef {Figures & { x: number }} OverviewPoint */
/**
 * @typedef {object} OverviewRow
 * @property {string} title
 * @property {string} tone
 * @property {(point: OverviewPoint) => number | null} value
 * @property {(value: number) => string} label
 * @property {(point: OverviewPoint) => number} [planned]
 * @property {string} [figure] The subject of a threshold that is drawn into the row.
 * @property {boolean} [isLog]
 * @property {boolean} [isShared] Both builds of a run have the same values.
 * @property {number} [least] The top of the scale, if no value is higher.
 */
/**
 * @typedef {object} OverviewRun
 * @property {{ counts: string, isPartial: boolean }} plan
 * @property {{ warmup?: [number, number], ramp?: { ended?: string, reached_ms?: number },
 *   thresholds: { figure: string, step: number | null, limit: number | null, during?: number[] }[] }} view
 * @property {Windows} windows
 * @property {Windows | null} oldBuild
 * @property {number} end
 */

/** The height of all rows together, in pixels. With it, ten steps fit on the first screen of a laptop. */
const OVERVIEW_HEIGHT = 168;
const ROW_TITLE_HEIGHT = 18;
const OVERVIEW_POINTS_MAX = 200;

/** @param {OverviewRun["plan"]} plan @returns {OverviewRow[]} */
function overviewRows(plan) {
  const planned = plan.isPartial ? undefined : (/** @type {OverviewPoint} */ point) => point.load / point.seconds;

  /** @type {OverviewRow} */
  const users = { title: "VUs", tone: "data", value: point => point.users, label: count, planned, isShared: true };
  /** @type {OverviewRow} */
  const requests = { title: "Requests per second", tone: "data", value: point => point.throughput, label: amount };
  return [
    ...(plan.counts === "users" ? [users, requests] : [{ ...requests, planned: isCounted(plan) ? planned : undefined }]),
    { title: "p95 latency", tone: "p95", value: point => point.percentile(0.95), label: duration, figure: "latency.p95", isLog: true },
    {
      title: "Error rate", tone: "bad", figure: "failed", least: 0.01,
      value: point => (point.ended ? point.failures / point.ended : null),
      label: fraction => amount(fraction * 100) + " %",
    },
  ];
}

export class OverviewChart {
  /** @type {OverviewPoint[]} */
  #points = [];
  /** @type {OverviewPoint[]} */
  #oldPoints = [];

  /** @param {OverviewRun} run */
  constructor(run) {
    this.run = run;
    const host = /** @type {HTMLElement} */ ($("overview-chart"));
    const rows = overviewRows(run.plan);

    this.charts = rows.map((row, index) => new Chart(host.appendChild(document.createElement("div")), {
      head: ROW_TITLE_HEIGHT,
      height: OVERVIEW_HEIGHT / rows.length - ROW_TITLE_HEIGHT,
      foot: index === rows.length - 1 ? 18 : 0,
      gutter: GUTTER,
      isLog: row.isLog,
      span: () => [0, run.end],
      range: () => this.#range(row),
      draw: (/** @type {Chart} */ chart) => this.#draw(chart, row, index === 0),
    }));
  }

  update() {
    const { windows, oldBuild, end } = this.run;
    const size = roundTime([0, end], OVERVIEW_POINTS_MAX);
    this.#points = windows.parts(0, end, size, ALL, ALL);
    this.#oldPoints = oldBuild?.parts(0, end, size, ALL, ALL) ?? [];
    for (const chart of this.charts) chart.redraw();
  }

  /** @param {OverviewRow} row @returns {[number, number]} */
  #range({ value, planned, isLog, least = 1 }) {
    const points = [...this.#points, ...this.#oldPoints];
    const values = points.flatMap(point => [value(point) ?? 0, planned?.(point) ?? 0]).filter(number => number > 0);
    if (!isLog) return [0, roundUp(Math.max(least, ...values))];
    if (!values.length) return [1, 1000];

    // A steady latency must look flat, so the scale spans at least a factor of four.
    const [low, high] = logRange(Math.min(...values) / 2, Math.max(...values) * 2);
    return [low, high];
  }

  /** @param {Chart} chart @param {OverviewRow} row @param {boolean} isFirst */
  #draw(chart, row, isFirst) {
    const { view, end } = this.run;
    const { title, tone, value, planned, label, isLog } = row;
    const [low, high] = this.#range(row);
    const threshold = view.thresholds.find(({ figure, step, during }) => figure === row.figure && step == null && !during)?.limit;

    shadeWarmup(chart, view);
    chart.text(title, 0, ROW_TITLE_HEIGHT / 2, { tone: "ink", weight: 600 });
    const hasOldBuild = this.#oldPoints.length > 0 && !row.isShared;
    // A phone has room for only one legend beside the title.
    const lines = hasOldBuild ? "thin: old build" : planned && "dashed: planned";
    const legend = threshold ? "threshold " + label(threshold) : lines;
    if (legend) chart.text(legend, chart.width, ROW_TITLE_HEIGHT / 2, { tone: threshold ? "bad" : "quiet", align: "right" });
    chart.across(low, { tone: "rule" });
    chart.grid(isLog ? sparseTicks(logTicks([low, high]), chart) : [high], label);

    chart.inside(() => {
      if (!isLog) chart.area(this.#points, () => 0, value, { tone, alpha: 0.13 });
      if (planned) chart.line(this.#points, planned, { tone: "quiet", width: 1.25, dash: [4, 3] });
      if (hasOldBuild) chart.line(this.#oldPoints, value, OLD_BUILD_LINE);
      chart.line(this.#points, value, { tone, width: 1.75 });
      if (threshold && threshold > low && threshold <= high) chart.across(threshold, { tone: "bad", dash: [2, 3] });
    });

    this.#markLimit(chart, isFirst);
    if (chart.foot) chart.axis(momentTicks([0, end], chart.width / 70, timeOrigin.seconds), moment);
  }

  /** @param {Chart} chart @param {boolean} isNamed */
  #markLimit(chart, isNamed) {
    const { ended, reached_ms: reachedMs } = this.run.view.ramp ?? {};
    if (ended !== "limit" || reachedMs == null) return;

    const at = reachedMs / 1000;
    chart.upright(at, { tone: "ink", dash: [3, 2] });
    if (isNamed) chart.text("limit", chart.x(at) + 4, ROW_TITLE_HEIGHT + 7, { tone: "ink", weight: 600 });
  }
}

/**
 * Keeps the highest tick, and those that are far enough below it for their labels.
 * @param {number[]} ticks
 * @param {Chart} chart
 */
function sparseTicks(ticks, chart) {
  const LABEL_HEIGHT = 14;

  /** @type {number[]} */
  const kept = [];
  for (const tick of ticks.toReversed()) {
    const above = kept.at(-1);
    const hasRoom = chart.bottom - chart.y(tick) >= LABEL_HEIGHT / 2;
    if (above === undefined || (hasRoom && chart.y(tick) - chart.y(above) >= LABEL_HEIGHT)) kept.push(tick);
  }
  return kept;
}
