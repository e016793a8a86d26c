// From the state of a cluster to what its page says. Pure functions; times are in ms.

import { clock, count, duration, many } from "./format.js";

/** @typedef {{ seat: number, job: string, cores: number, busy: number }} Seat */
/**
 * @typedef {object} Worker
 * @property {string} state
 * @property {number} cores
 * @property {number} free
 * @property {boolean} isLost
 * @property {number | null} silent Time since it was last heard.
 * @property {{ alive: boolean, ready: boolean, progress: boolean } | null} signals
 * @property {Seat[] | null} seats
 * @property {number | null} users
 * @property {number | null} lag
 * @property {number | null} [leavesIn]
 * @property {number | null} [movedWithin]
 */
/** @typedef {{ name: string, health: string, reason: string | null, isWell: boolean, lost: number }} Datacenter */
/** @typedef {{ name: string, isReached: boolean }} Gate */

/** A certificate needs attention from this time before its end. */
const CERTIFICATE_DAYS = 14;

/** @param {Worker} worker */
export const isUp = worker => !worker.isLost && worker.state !== "silent";

/**
 * A time in its largest unit: 0.4 s, 40 s, 4 min, 3 h, 71 days.
 * @param {number} ms
 */
export function roughly(ms) {
  const seconds = ms / 1000;
  if (seconds < 0.95) return `${seconds.toFixed(1)} s`;
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  return seconds < 2 * 86400 ? `${Math.round(seconds / 3600)} h` : many(Math.floor(seconds / 86400), "day");
}

/**
 * What is wrong, the worst first.
 * @param {{ quorum: { can_decide: boolean, why: string | null }, datacenters: Datacenter[], gates: Gate[] }} cluster
 * @returns {string[]}
 */
export function troubles({ quorum, datacenters, gates }) {
  const lost = datacenters.filter(place => place.lost),
    all = lost.reduce((sum, place) => sum + place.lost, 0),
    ill = datacenters.filter(place => !place.isWell);
  /** @param {Datacenter} place */
  const says = ({ name, health, reason }) => `${name} is ${health}${reason ? `: ${reason}` : ""}`;
  return [
    ...(quorum.can_decide ? [] : [quorum.why ?? "The gates have no quorum"]),
    ...ill.filter(place => place.health !== "degraded").map(says),
    ...(all ? [`${all > 1 ? `${count(all)} workers are` : "One worker is"} lost in ${lost.map(place => place.name).join(" and ")}`] : []),
    ...ill.filter(place => place.health === "degraded").map(says),
    ...gates.filter(gate => !gate.isReached).map(gate => `${gate.name} is unreachable`),
    ...(datacenters.length ? [] : ["No datacenter has joined"]),
  ];
}

/**
 * The word beside a worker's name, and the line below its cores.
 * @param {Worker} worker
 * @param {number} now
 * @returns {{ word: string, isWell: boolean, line: string }}
 */
export function workerSays(worker, now) {
  const { state, cores, free, isLost, silent, signals, seats, users, lag, leavesIn } = worker;
  if (!isUp(worker)) {
    const since = silent == null ? "" : " " + clock(now - silent).slice(0, 5);
    return { word: isLost ? "! lost" + since : "! silent", isWell: false, line: silent == null ? "" : `silent for ${roughly(silent)}` };
  }
  const isIdle = !inUse(worker),
    load = users == null || !seats?.length ? `${inUse(worker)} of ${many(cores, "core")} in use` : many(users, "VU"),
    line = leavesIn != null ? `leaves within ${roughly(leavesIn)}`
      : isIdle ? "idle"
      : load + (lag == null ? "" : ` · ${duration(lag)}`);
  const trouble = state === "draining" ? "↓ draining"
    : signals?.alive === false ? "! suspected"
    : signals?.progress === false ? "! no progress"
    : signals?.ready === false && free > 0 ? "! not ready" // Without a free core, it is only full.
    : null;
  return { word: trouble ?? (free ? `${free} free` : "full"), isWell: !trouble, line };
}

/**
 * The runs on each core of a worker; none on a free one. A gate that does not name them gives `job: null`.
 * @param {Worker} worker
 * @returns {{ job: string | null, busy: number | null }[][]}
 */
export function coresOf({ cores, free, seats }) {
  /** @type {Map<number, Seat[]>} */
  const shared = new Map();
  for (const seat of seats ?? []) shared.set(seat.seat, [...(shared.get(seat.seat) ?? []), seat]);
  const taken = [...shared].sort(([a], [b]) => a - b).flatMap(([, all]) =>
    Array.from({ length: Math.max(...all.map(seat => seat.cores)) }, (_, i) =>
      all.filter(seat => i < seat.cores).map(({ job, busy }) => ({ job, busy }))));
  return Array.from({ length: cores }, (_, i) => taken[i] ?? (!seats && i < cores - free ? [{ job: null, busy: null }] : []));
}

/**
 * Cores that runs need. A draining worker offers none of its others, and those of a paused run count as free.
 * @param {Worker} worker
 */
export const inUse = worker =>
  Math.min(worker.cores - worker.free, worker.state === "ready" ? Infinity : coresOf(worker).filter(runs => runs.length).length);

/**
 * How soon others took over from lost workers; nothing if none had load, or it has not moved yet.
 * @param {Worker[]} workers
 */
export function movedSays(workers) {
  const times = workers.flatMap(({ movedWithin }) => movedWithin ?? []);
  if (!times.length) return "";
  return `The load of ${times.length > 1 ? `${count(times.length)} lost workers` : "the lost worker"} moved to others within ${roughly(Math.max(...times))}.`;
}

/**
 * @param {number} ends
 * @param {number} now
 * @returns {{ text: string, isWell: boolean }}
 */
export function certificateSays(ends, now) {
  const text = ends > now ? `ends in ${roughly(ends - now)}` : `ended ${roughly(now - ends)} ago`;
  return { text, isWell: ends - now > CERTIFICATE_DAYS * 864e5 };
}
