// The warm-up in the charts over time.

/** @import { Chart } from "./chart.js" */

/**
 * Shades it, and names it if `isNamed` and there is room.
 * @param {Chart} c
 * @param {{ warmup?: [number, number] | null }} view
 */
export function shadeWarmup(c, { warmup }, isNamed = false) {
  if (!warmup) return;
  const [left, right] = warmup.map(at => Math.max(0, c.x(at)));
  c.band(...warmup, { tone: "quiet", alpha: 0.12 });
  if (isNamed && right - left > c.widthOf("warm-up", 400) + 8) c.text("warm-up", left + 4, 8);
}
