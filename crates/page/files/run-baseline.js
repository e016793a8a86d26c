// The comparison that a result carries: with a baseline, or with the old build of the same run.

import { $, h, show } from "./dom.js";
import { amount, duration, rate, share } from "./format.js";
import { comparison } from "./model.js";
import { coded, rowHead, table, unseen } from "./parts.js";

/**
 * @typedef {{ name: string, unit: string, before: number, after: number, is_real: boolean, is_worse: boolean,
 *   is_uncertain?: boolean, is_suspect?: boolean, interval?: { low: number, high: number } }} Change
 */
/**
 * @typedef {{ outcome: string, reason: string, conditions: string[], changes: Change[], is_paired?: boolean,
 *   mismatches?: { text: string, is_accepted: boolean }[] }} Comparison
 */

/** @param {string} unit @param {number} value */
function changeValue(unit, value) {
  if (unit === "seconds") return duration(value * 1000);
  return unit === "share" ? share(value) : unit === "/s" ? rate(value) : `${amount(value)} ${unit}`.trim();
}

/** @param {Change} change */
function intervalCell({ before, after, interval }) {
  const signed = (/** @type {number} */ fraction) => `${fraction < 0 ? "−" : "+"}${Math.abs(fraction * 100).toFixed(1)} %`;
  return interval ? [signed(after / before - 1), " ", h("span.interval", `(${signed(interval.low)} to ${signed(interval.high)})`)] : "";
}

/** @param {Change[]} changes @param {boolean} isPaired */
function changeTable(changes, isPaired) {
  /** @param {Change} change */
  const verdictOf = ({ is_real: isReal, is_worse: isWorse, is_uncertain: isUncertain }) =>
    isReal ? h(isWorse ? "span.bad" : "span.data", isWorse ? "✗ worse" : "✓ better")
    : h("span.quiet", isUncertain ? "? inconclusive" : "no change");
  return changes.length > 0 && table([
    ["metric", "", (/** @type {Change} */ { name }) => rowHead(coded(name))],
    [isPaired ? "old build" : "baseline", "n", (/** @type {Change} */ { unit, before }) => changeValue(unit, before)],
    [isPaired ? "new build" : "this run", "n", (/** @type {Change} */ { unit, after }) => changeValue(unit, after)],
    ...(changes.some(({ interval }) => interval) ? [[["change ", h("span.interval", "(90 % interval)")], "n", intervalCell]] : []),
    [unseen("verdict"), "", verdictOf],
  ], changes);
}

/** @param {{ view: { comparison?: Comparison } }} run */
export function drawBaseline({ view: { comparison: compared } }) {
  $("baseline-part")?.toggleAttribute("hidden", !compared);
  if (!compared) return;
  const { tone, word, text } = comparison(compared),
    { changes, conditions, mismatches = [], is_paired: isPaired = false } = compared,
    isNotable = (/** @type {Change} */ change) => change.is_real || change.is_suspect || change.interval,
    others = changes.filter(change => !isNotable(change));
  show("baseline-title", isPaired ? "Old build" : "Baseline");
  show("baseline",
    h("li", h("span", { class: tone }, word), coded(": " + text)),
    mismatches.map(({ text, is_accepted: isAccepted }) => h("li.ours", "! ", coded(text), isAccepted && " (accepted)")),
    conditions.map(text => h("li.quiet", coded(text))));
  show("baseline-changes", changeTable(changes.filter(isNotable), isPaired));
  $("baseline-more")?.toggleAttribute("hidden", !others.length);
  show("baseline-more-say", others.length < changes.length ? `${others.length} more metrics` : `All ${others.length} metrics`);
  show("baseline-others", changeTable(others, isPaired));
}
