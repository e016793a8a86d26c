// The times in which a run waited, ran its setup, or was paused. Its plan is in the test's time, and its charts are in the job's.

/** @typedef {{ from: number, to: number, cause: "waiting" | "setup" | "paused" }} Idle In seconds of the job, in order. */
/** @typedef {[from: number, to: number, text: string]} Stage */

/** Every run prepares for a moment. Times from this many seconds on are named. */
const IDLE_NAMED = 2;

/**
 * The test's time at a time of the job; null while it stands.
 * @param {Idle[]} idle
 * @param {number} at
 */
export function testTime(idle, at) {
  if (idle.some(({ from, to }) => from <= at && at < to)) return null;
  return idle.reduce((time, { from, to }) => (to <= at ? time - (to - from) : time), at);
}

/**
 * A range of the test's time in that of the job. It neither begins nor ends with a wait.
 * @param {Idle[]} idle
 * @param {number} start
 * @param {number} end
 * @returns {[number, number]}
 */
export function inJob(idle, start, end) {
  const rounding = 0.01;
  for (const { from, to } of idle) {
    if (from <= start + rounding) start += to - from;
    if (from < end - rounding) end += to - from;
  }
  return [start, Math.max(start, end)];
}

/**
 * The stages of a plan in the job's time, with the long idle times between and within them.
 * @param {Idle[]} idle
 * @param {Stage[]} stages
 * @returns {Stage[]}
 */
export function chapters(idle, stages) {
  const long = idle.filter(({ from, to }) => to - from >= IDLE_NAMED);
  /** @type {Stage[]} */
  const all = long.map(({ from, to, cause }) => [from, to, cause]);
  for (const [first, last, text] of stages) {
    const [start, end] = inJob(idle, first, last),
      within = long.filter(({ from }) => start < from && from < end),
      starts = [start, ...within.map(({ to }) => to)];
    starts.forEach((from, i) => all.push([from, within[i]?.from ?? end, text]));
  }
  return all.filter(([from, to]) => from < to).sort(([a], [b]) => a - b);
}

/**
 * The seconds of each cause, if they are worth naming.
 * @param {Idle[]} idle
 */
export function idleTotals(idle) {
  const totals = { waiting: 0, setup: 0, paused: 0 };
  for (const { from, to, cause } of idle) totals[cause] += to - from;
  return Object.entries(totals).filter(([, seconds]) => seconds >= IDLE_NAMED);
}
