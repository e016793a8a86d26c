// Cuts a foreign script to a short, repeatable run. Runs in k6 and in Hyperscale.

const LOAD = { executor: 'per-vu-iterations', vus: 1, iterations: 3, maxDuration: '8s', gracefulStop: '0s' };
const SHORTCUTS = ['vus', 'vusMax', 'duration', 'iterations', 'stages', 'minIterationDuration', 'rps'];
export const LONGEST_SLEEP = 0.005;

let state = 20250101;

/** Replaces `Math.random()` with the same sequence in both tools (Park and Miller). */
export function random() {
  state = (state * 48271) % 2147483647;
  return state / 2147483647;
}

/** @param {any} options */
export function shorten(options) {
  const kept = Object.entries(options ?? {}).filter(([name]) => !SHORTCUTS.includes(name));
  /** @type {[string, any][]} */
  const given = Object.entries(options?.scenarios ?? {});
  const scenarios = (given.length > 0 ? given : [['default', {}]]).map(([name, scenario]) => {
    const { exec, env, tags, options } = scenario;
    return [name, { ...LOAD, ...JSON.parse(JSON.stringify({ exec, env, tags, options })) }];
  });
  const statistics = options?.summaryTrendStats ?? ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];
  return {
    ...Object.fromEntries(kept),
    scenarios: Object.fromEntries(scenarios),
    summaryTrendStats: [...new Set([...statistics, 'count'])],
  };
}

/**
 * Calls the `handleSummary()` of the script, but keeps only the names of its files, so that it writes nothing.
 * @param {any} script @param {any} data @param {any} options
 */
export async function report(script, data, options) {
  const summary = JSON.parse(JSON.stringify({ metrics: data.metrics, root_group: data.root_group }));
  let outputs;
  try {
    outputs = Object.keys((await script.handleSummary?.(data)) ?? {}).sort();
  } catch {
    outputs = '(threw)';
  }
  return JSON.stringify({ summary, outputs, scenarios: Object.keys(options.scenarios).length });
}
