// Cuts the scenarios of a foreign script to a few seconds, and keeps their executors. Runs in k6 and in Hyperscale.
import { sleep } from 'k6';
import exec from 'k6/execution';
import { startOver } from './short.js';

const STAGE_MS = 600;
const PEAK_RATE = 20;
const LOOPING = ['constant-vus', 'ramping-vus', 'externally-controlled'];
const ARRIVALS = ['constant-arrival-rate', 'ramping-arrival-rate'];
const SECONDS = { ms: 0.001, s: 1, m: 60, h: 3600, d: 86400 };

/** @param {unknown} time */
function secondsOf(time) {
  const parts = [...String(time ?? 0).matchAll(/([\d.]+)(ms|s|m|h|d)?/g)];
  return parts.reduce((sum, [, number, unit = 'ms']) => sum + Number(number) * SECONDS[/** @type {'s'} */ (unit)], 0);
}

/**
 * Scales the start and the targets of a ramp, so that the highest one is `peak`.
 * @param {number} start @param {any[]} stages @param {number} peak
 * @returns {[number, object[]]}
 */
function ramp(start, stages, peak) {
  const highest = Math.max(1, start, ...stages.map(({ target }) => Number(target) || 0));
  const scaled = (/** @type {unknown} */ value) => Math.ceil((Number(value) * peak) / highest);
  const cut = stages.map(({ duration, target }) => ({ duration: secondsOf(duration) > 0 ? STAGE_MS : 0, target: scaled(target) }));
  return [scaled(start), cut];
}

/**
 * The keys of a scenario, or the shortcuts of the options, that make its load short.
 * @param {any} given @param {string} executor @param {number} vus
 */
function loadOf(given, executor, vus) {
  const [duration, pool] = [2 * STAGE_MS, { timeUnit: '1s', preAllocatedVUs: vus, maxVUs: vus }];
  switch (executor) {
    case 'per-vu-iterations': return { vus, iterations: Math.min(given.iterations ?? 1, 3), maxDuration: '20s' };
    case 'shared-iterations': return { vus, iterations: 3 * vus, maxDuration: '20s' };
    case 'constant-vus': return { vus, duration };
    case 'externally-controlled': return { vus, maxVUs: vus, duration: 4 * duration };
    case 'constant-arrival-rate': return { rate: PEAK_RATE, duration, ...pool };
    case 'ramping-vus': {
      const [startVUs, stages] = ramp(Number(given.startVUs ?? 1), given.stages, vus);
      return { startVUs, stages, gracefulRampDown: '20s' };
    }
    case 'ramping-arrival-rate': {
      const [startRate, stages] = ramp(Number(given.startRate ?? 0), given.stages, PEAK_RATE);
      return { startRate, stages, ...pool };
    }
    default: return {};
  }
}

/**
 * The scenarios of the options, or the one that k6 derives from their shortcuts.
 * @param {any} options
 * @returns {Record<string, any>}
 */
function scenariosOf(options) {
  const { scenarios, vus, iterations, duration, stages } = options ?? {};
  if (iterations) return { default: { executor: 'shared-iterations' } };
  if (duration) return { default: { executor: 'constant-vus' } };
  if (stages?.length > 0) return { default: { executor: 'ramping-vus', startVUs: vus, stages } };
  return Object.keys(scenarios ?? {}).length > 0 ? scenarios : { default: { executor: 'per-vu-iterations' } };
}

/**
 * Later scenarios keep their order. All of them run `iterate()`.
 * @param {any} options @param {number} vus
 */
export function ownScenarios(options, vus) {
  const given = Object.entries(scenariosOf(options));
  const starts = [...new Set([0, ...given.map(([, it]) => secondsOf(it.startTime))])].sort((a, b) => a - b);
  return Object.fromEntries(given.map(([name, it]) => {
    const startTime = starts.indexOf(secondsOf(it.startTime)) * STAGE_MS;
    const gracefulStop = it.executor === 'externally-controlled' ? undefined : '20s';
    return [name, JSON.parse(JSON.stringify({ ...it, ...loadOf(it, it.executor, vus), startTime, gracefulStop, exec: undefined }))];
  }));
}

/**
 * Calls the function of the scenario. Where time decides on the number of iterations, it does so only in the first
 * one of each VU, or in the first arrivals.
 * @param {any} script @param {number} vus @param {unknown} data
 */
export function iterate(script, vus, data) {
  const { name, executor, iterationInTest } = exec.scenario;
  const isOfVu = LOOPING.includes(executor) || executor === 'per-vu-iterations';
  const number = isOfVu ? exec.vu.iterationInScenario : iterationInTest;
  if (LOOPING.includes(executor) ? number > 0 : ARRIVALS.includes(executor) && number >= vus) return sleep(0.05);
  startOver(number);
  return script[scenariosOf(script.options)[name].exec ?? 'default'](data);
}
