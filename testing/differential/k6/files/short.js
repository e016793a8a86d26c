// Cuts a foreign script to a short, repeatable run. Runs in k6 and in Hyperscale.

const LOAD = { executor: 'per-vu-iterations', iterations: 3, maxDuration: '8s', gracefulStop: '0s' };
const SHORTCUTS = ['vus', 'vusMax', 'duration', 'iterations', 'stages', 'minIterationDuration', 'rps'];
const LONGEST_SLEEP = 0.005;
const MOST_SLEEPS = 60;

let state = 20250101;
let sleeps = 0;

/**
 * Also ends loops that run until a time is over, after the same number of rounds in both tools.
 * @param {number} seconds
 */
export function shortSleep(seconds) {
  sleeps += 1;
  if (sleeps > MOST_SLEEPS) throw new Error(`the comparison allows ${MOST_SLEEPS} sleeps for each VU`);
  return Math.min(seconds, LONGEST_SLEEP);
}

/** Replaces `Math.random()` with the same sequence in both tools (Park and Miller). */
export function random() {
  state = (state * 48271) % 2147483647;
  return state / 2147483647;
}

/**
 * Makes an iteration independent of those that its VU has run before.
 * @param {number} iteration
 */
export function startOver(iteration) {
  [state, sleeps] = [20250101 + 7919 * iteration, 0];
}

/** @param {any} options @param {number} [vus] @param {object} [own] Scenarios to use instead of the usual ones. */
export function shorten(options, vus = 1, own = undefined) {
  const kept = Object.entries(options ?? {}).filter(([name]) => !SHORTCUTS.includes(name));
  /** @type {[string, any][]} */
  const given = Object.entries(options?.scenarios ?? {});
  const scenarios = (given.length > 0 ? given : [['default', {}]]).map(([name, scenario]) => {
    const { exec, env, tags, options } = scenario ?? {};
    return [name, { ...LOAD, vus, ...JSON.parse(JSON.stringify({ exec, env, tags, options })) }];
  });
  const statistics = options?.summaryTrendStats ?? ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];
  return {
    ...Object.fromEntries(kept),
    scenarios: own ?? Object.fromEntries(scenarios),
    summaryTrendStats: [...new Set([...statistics, 'count'])],
  };
}

/**
 * Calls the `handleSummary()` of the script, but keeps only the names of its files, so that it writes nothing.
 * @param {any} script @param {any} data
 */
export async function report(script, data) {
  const summary = JSON.parse(JSON.stringify({ metrics: data.metrics, root_group: data.root_group }));
  let outputs;
  try {
    outputs = Object.keys((await script.handleSummary?.(data)) ?? {}).sort();
  } catch {
    outputs = '(threw)';
  }
  return JSON.stringify({ summary, outputs, scenarios: Object.keys(shorten(script.options).scenarios).length });
}
