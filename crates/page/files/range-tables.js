// Builds tables from the windows of the charts. They cover what the final report cannot: a job that is still running,
// and a time range or a datacenter that the reader has selected.

import { count, duration, rate, share } from "./format.js";
import { isCounted } from "./model.js";

/** @import { Cell, Column, Table } from "./data-table.js" */
/** @import { Figures, Windows } from "./windows.js" */
/** @typedef {{ name: string }} Named */
/**
 * @typedef {object} MeasuredRun
 * @property {{ steps: (Named & { each: number })[], datacenters: Named[], causes: Named[] }} plan
 * @property {{ datacenters: { workers: number }[] }} view
 * @property {Windows} windows
 */
/** @typedef {{ from: number, to: number, step: number, datacenter: number }} Selection */
/** @typedef {{ name: string, index: number, metrics: Figures }} MeasuredRow */
/** @typedef {Column & { cell: (row: MeasuredRow) => Cell }} MeasuredColumn */

/**
 * @param {string} title
 * @param {(value: number) => string} format
 * @param {(metrics: Figures, index: number) => number | null} measure
 * @returns {MeasuredColumn}
 */
function numberColumn(title, format, measure) {
  const cell = (/** @type {MeasuredRow} */ { metrics, index }) => {
    const value = measure(metrics, index);
    return value != null && Number.isFinite(value) ? { text: format(value), value } : { text: "–", value: null };
  };
  return { title, kind: "number", cell };
}

/** @param {string} title @returns {MeasuredColumn} */
const nameColumn = title => ({ title, kind: "label", cell: ({ name }) => ({ text: name, value: null }) });

/** @param {number} rank From 0 to 100. */
const percentileColumn = (rank, title = "p" + rank) => numberColumn(title, duration, metrics => metrics.percentile(rank / 100));

const THROUGHPUT_COLUMN = numberColumn("Throughput", rate, metrics => metrics.throughput);
const ERROR_RATE_COLUMN = numberColumn("Errors", share, metrics => metrics.failures / metrics.ended);

const STEP_COLUMNS = [
  nameColumn("Step"),
  numberColumn("Requests", count, metrics => metrics.sent),
  ERROR_RATE_COLUMN,
  percentileColumn(0, "Min"),
  // The time that VUs spent in a step is the sum of its latencies.
  numberColumn("Mean", duration, metrics => (1000 * metrics.userSeconds) / metrics.requests),
  ...[50, 90, 95, 99].map(rank => percentileColumn(rank)),
  percentileColumn(100, "Max"),
];

/** The page draws a sparkline into the last column. @type {MeasuredColumn[]} */
export const DETAILED_STEP_COLUMNS = [
  ...STEP_COLUMNS.toSpliced(-1, 0, numberColumn("p99.9", duration, metrics => metrics.percentile(0.999))),
  THROUGHPUT_COLUMN,
  { title: "p95 over time", kind: "detail", cell: () => ({ text: "", value: null }) },
];

/** A step is marked if more than this fraction of its requests fail, as in the final report. */
const MANY_ERRORS = 0.05;

/** @param {MeasuredColumn[]} columns @param {MeasuredRow[]} rows @returns {Table} */
function measuredTable(columns, rows) {
  return { caption: "", columns, rows: rows.map(row => columns.map(column => column.cell(row))) };
}

/** @param {MeasuredRun} run @param {Selection} selection */
export function stepTable({ plan, windows }, { from, to, datacenter }, columns = STEP_COLUMNS) {
  const rows = plan.steps.map(({ name }, index) => ({ name, index, metrics: windows.merge(from, to, index, datacenter) }));
  // The step that runs a script sends nothing itself: its requests have their own rows.
  const table = measuredTable(columns, rows.filter(({ index, metrics }) => plan.steps[index].each || metrics.sent || metrics.ended));

  if (rows.some(({ metrics }) => metrics.isFew)) table.caption = "The percentiles of steps with fewer than 100 requests are unreliable.";
  return table;
}

/**
 * The steps of a running job. Their current values stand before their totals.
 * @param {MeasuredRun} run
 * @param {Selection} total
 * @param {{ from: number, to: number }} now
 */
export function liveStepTable(run, total, now) {
  const current = (/** @type {number} */ step) => run.windows.merge(now.from, now.to, step, total.datacenter);
  const errorRate = (/** @type {Figures} */ metrics) => metrics.failures / metrics.ended;
  /** @type {MeasuredColumn} */
  const step = {
    ...nameColumn("Step"),
    cell: ({ name, index, metrics }) => ({ text: name, value: null, is_failing: [current(index), metrics].map(errorRate).some(part => part > MANY_ERRORS) }),
  };

  return stepTable(run, total, [
    step,
    numberColumn("Rate now", rate, (_, index) => current(index).throughput),
    numberColumn("Errors now", share, (_, index) => errorRate(current(index))),
    numberColumn("p95 now", duration, (_, index) => current(index).percentile(0.95)),
    ...STEP_COLUMNS.filter(({ title }) => ["Requests", "Errors", "Mean", "p50", "p95", "p99"].includes(title)),
  ]);
}

/** @param {MeasuredRun} run @param {Selection} selection */
export function datacenterTable({ plan, view, windows }, { from, to, step }) {
  const rows = plan.datacenters.map(({ name }, index) => ({ name, index, metrics: windows.merge(from, to, step, index) }));
  return measuredTable([
    nameColumn("Datacenter"),
    numberColumn("Workers", count, (_, index) => view.datacenters[index].workers),
    ...(isCounted(plan) ? [numberColumn("Planned", rate, metrics => metrics.planned / metrics.seconds)] : []),
    THROUGHPUT_COLUMN,
    ERROR_RATE_COLUMN,
    ...[50, 95, 99].map(rank => percentileColumn(rank)),
    numberColumn("Peak CPU", share, metrics => metrics.busy),
  ], rows);
}

/**
 * Windows count errors only by outcome, such as `http_5xx`, and not by their specific cause.
 * @param {MeasuredRun} run
 * @param {Selection} selection
 */
export function outcomeTable({ plan, windows }, { from, to, step, datacenter }) {
  const metrics = windows.merge(from, to, step, datacenter);
  const rows = plan.causes
    .map(({ name }, index) => ({ name, index, metrics }))
    .filter(({ index }) => metrics.failed[index] > 0)
    .sort((a, b) => metrics.failed[b.index] - metrics.failed[a.index]);

  return measuredTable([
    nameColumn("Error type"),
    numberColumn("Count", count, ({ failed }, index) => failed[index]),
    numberColumn("Of requests", share, ({ failed, ended }, index) => failed[index] / ended),
  ], rows);
}
