// The one limit that the charts by load mark.

import { saidLoad } from "./model.js";

/** @typedef {{ counts: string }} LoadPlan */
/** @typedef {{ ramp?: { holds_in_charts?: number, fails: number | null, ended?: string }, report?: unknown }} Concluded */

/**
 * The result's own limit if it has one, which its findings state. While the job runs, the load from which latency rises.
 * @param {LoadPlan} plan
 * @param {Concluded} view
 * @param {number | null} climbs
 * @returns {{ at: number, text: string, title: string } | null}
 */
export function limitMark(plan, { ramp, report }, climbs) {
  if (ramp && (ramp.fails != null || ramp.ended === "limit")) {
    const at = ramp.holds_in_charts;
    return at ? { at, text: "limit", title: "The highest load that the target sustained within its thresholds" } : null;
  }
  if (!climbs || report) return null;
  const title = `Above ${saidLoad(plan, climbs)}, p95 is more than 1.5 times its median at lower loads`;
  return { at: climbs, text: "latency rises from here", title };
}
