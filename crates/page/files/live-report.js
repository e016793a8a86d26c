// Describes a running job in the form of the final report, so that the page has one layout for both.

import { count, duration, many, moment, rate, share } from "./format.js";
import { distance, isBroken, isSentence, isSilent, shown } from "./model.js";
import { datacenterTable, liveStepTable } from "./range-tables.js";
import { ALL } from "./windows.js";

/** @import { Table } from "./data-table.js" */
/** @import { MeasuredRun } from "./range-tables.js" */
/** @import { Report, Threshold, ThresholdRow } from "./run-summary.js" */
/** @import { Figures } from "./windows.js" */
/**
 * @typedef {object} LiveView
 * @property {Threshold[]} thresholds
 * @property {Table} [errors]
 * @property {[number, number]} [warmup]
 * @property {{ silent: number | null }[]} datacenters
 * @property {{ requests: number, oldest: number } | null} inFlight
 * @property {object | null} late Set while the load generator is the bottleneck.
 * @property {number} lag
 * @property {number} iterations
 * @property {number} dropped
 */
/**
 * @typedef {MeasuredRun & { view: LiveView, total: Figures, peakVus: number, link: { age: number, text: string } | null,
 *   events: { at: number, text: string, gap: object | null }[] }} LiveRun
 */

/** @type {Table} */
const EMPTY_TABLE = { caption: "", columns: [], rows: [] };

/** Current values are those of the last window. If no request ended in it, they reach back up to this many windows. */
const CURRENT_WINDOWS_MAX = 5;

/** @param {LiveRun} run @returns {Report} */
export function liveReport(run) {
  const { view, windows } = run;
  const warmupEnd = view.warmup?.[1] ?? 0;
  const isWarmingUp = windows.end <= Math.ceil(warmupEnd);
  const selection = { from: isWarmingUp ? 0 : warmupEnd, to: windows.end, step: ALL, datacenter: ALL };
  const metrics = windows.merge(selection.from, selection.to);
  const now = currentRange(run);
  const current = windows.merge(now.from, now.to);

  const warmupScope = isWarmingUp
    ? "The test is warming up. The final statistics will exclude these requests."
    : "Statistics exclude the warm-up. The errors table includes it until the test ends.";
  return {
    tested: [],
    scope: view.warmup ? warmupScope : null,
    key_metrics: [
      { label: "Throughput now", value: rate(current.throughput) },
      { label: "Error rate now", value: share(current.failures / current.ended) },
      { label: "p95 latency now", value: duration(current.percentile(0.95)) },
      { label: "Total requests", value: count(metrics.sent) },
      { label: "Total error rate", value: share(metrics.failures / metrics.ended) },
      { label: "Total p95 latency", value: duration(metrics.percentile(0.95)) },
    ],
    totals: liveTotals(run),
    thresholds: view.thresholds.map(liveThreshold),
    steps: liveStepTable(run, selection, now),
    errors: view.errors ?? EMPTY_TABLE,
    iteration_errors: EMPTY_TABLE,
    checks: EMPTY_TABLE,
    datacenters: datacenterTable(run, selection),
    workers: EMPTY_TABLE,
    metrics: [],
    warnings: liveWarnings(run),
    findings: [],
    notes: [],
  };
}

/** @param {LiveRun} run */
function currentRange({ windows }) {
  const to = windows.end;
  const starts = windows.list.slice(-CURRENT_WINDOWS_MAX).map(({ at }) => at);
  return { from: starts.findLast(at => windows.merge(at, to).ended > 0) ?? starts[0] ?? 0, to };
}

/** @param {LiveRun} run */
function liveTotals({ view: { iterations, dropped, inFlight, lag }, total, peakVus }) {
  const totals = [
    { label: "Peak VUs", value: count(peakVus) },
    { label: "Iterations", value: `${count(iterations)} completed, ${count(dropped)} dropped` },
    { label: "Generator", value: `lag p99 ${duration(lag)}, peak CPU ${share(total.busy)}` },
  ];
  if (inFlight?.requests) {
    totals.push({ label: "In flight", value: `${many(inFlight.requests, "request")}, the oldest for ${duration(inFlight.oldest)}` });
  }
  return totals;
}

/** @param {Threshold} threshold @returns {ThresholdRow} */
function liveThreshold(threshold) {
  const { expect, where, isImplicit, notJudged } = threshold;
  const label = expect + (where && ` (${where})`) + (isImplicit ? " (implicit)" : "");

  /** @type {ThresholdRow["state"]} */
  let state = "passed";
  if (isBroken(threshold)) state = "failed";
  else if (notJudged || isSilent(threshold)) state = "inconclusive";

  if (isSentence(threshold)) return { state, label, value: "", remark: "" };
  return { state, label, value: shown(threshold), remark: distance(threshold) };
}

/** @param {LiveRun} run */
function liveWarnings({ plan, view, link, events }) {
  const warnings = [];
  if (link) warnings.push(`These metrics are ${link.age} s old: ${link.text}. The page is reconnecting.`);
  if (view.late) warnings.push(`Latencies include the load generator's lag (p99 ${duration(view.lag)}). Add cores or workers.`);
  if (view.dropped) warnings.push(`The test has dropped ${many(view.dropped, "planned iteration")}.`);

  plan.datacenters.forEach(({ name }, index) => {
    const { silent } = view.datacenters[index];
    if (silent != null) warnings.push(`The datacenter ${name} has sent no metrics since ${moment(silent)}.`);
  });
  for (const { gap, at, text } of events) {
    if (gap) warnings.push(`${moment(at)} ${text}.`);
  }
  return warnings;
}
