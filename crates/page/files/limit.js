// The one limit that the charts by load mark.

import { loadAt, plannedRate, saidLoad } from "./model.js";

/** @typedef {{ counts: string, workflows: { load: [number, number][] }[] }} LoadPlan */
/** @typedef {{ ramp?: { holds: number | null, fails: number | null }, report?: unknown }} Concluded */

/**
 * The load of the charts, which may count requests, when a ramp first reaches these iterations or VUs.
 * @param {LoadPlan} plan
 * @param {number} starts
 */
function loadOfRamp(plan, starts) {
  const startsAt = (/** @type {number} */ at) => plan.workflows.reduce((sum, { load }) => sum + loadAt(load, at), 0),
    times = plan.workflows.flatMap(({ load }) => load.map(([at]) => at)).sort((a, b) => a - b),
    i = times.findIndex(at => startsAt(at) >= starts);
  if (i <= 0) return i ? null : plannedRate(plan, times[0]);
  const [low, high] = [startsAt(times[i - 1]), startsAt(times[i])];
  return plannedRate(plan, times[i - 1] + ((times[i] - times[i - 1]) * (starts - low)) / (high - low));
}

/**
 * The result's own limit if it has one, which its findings state. While the job runs, the load from which latency rises.
 * @param {LoadPlan} plan
 * @param {Concluded} view
 * @param {number | null} climbs
 * @returns {{ at: number, text: string, title: string } | null}
 */
export function limitMark(plan, { ramp, report }, climbs) {
  if (ramp?.fails != null) {
    const at = ramp.holds && loadOfRamp(plan, ramp.holds);
    return at ? { at, text: "thresholds passed up to here", title: "The highest load at which all thresholds passed" } : null;
  }
  if (!climbs || report) return null;
  const title = `Above ${saidLoad(plan, climbs)}, p95 is more than 1.5 times its median at lower loads`;
  return { at: climbs, text: "latency rises from here", title };
}
