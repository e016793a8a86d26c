// The limit that the charts by load mark.

/** @typedef {{ holds_in_charts?: number, fails: number | null, ended?: string }} Ramp */

/**
 * The limit that the result has found, if any.
 * @param {Ramp | undefined} ramp
 * @returns {{ at: number, text: string, title: string } | null}
 */
export function limitMark(ramp) {
  const at = ramp && (ramp.fails != null || ramp.ended === "limit") && ramp.holds_in_charts;
  return at ? { at, text: "limit", title: "The highest load that the target sustained within its thresholds" } : null;
}
