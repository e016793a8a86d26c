// The data of `handleSummary()`, and its values as text.
'use strict';

/**
 * @typedef {object} Metric
 * @property {string} type
 * @property {string} contains
 * @property {Record<string, number>} values
 * @property {Record<string, { ok: boolean, value?: number | null, doubt?: string | null }>} [thresholds]
 */
/** @typedef {{ name: string, path: string, passes: number, fails: number }} Check */
/** @typedef {{ name: string, checks?: Check[], groups?: Group[] }} Group */
/** @typedef {{ summaryTimeUnit?: string | null, summaryTrendStats?: string[] | null }} Units */
/**
 * @typedef {object} Summary
 * @property {Record<string, Metric>} metrics
 * @property {Group} [root_group]
 * @property {Units} [options]
 * @property {{ testRunDurationMs?: number }} [state]
 */

const DEFAULT_STATS = ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];

/**
 * The units of `summaryTimeUnit`, largest first, with their conversion from milliseconds.
 * @type {Map<unknown, [string, (ms: number) => number]>}
 */
const TIME_UNITS = new Map([
  ['s', ['s', (ms) => ms / 1e3]],
  ['ms', ['ms', (ms) => ms]],
  ['us', ['µs', (ms) => ms * 1e3]],
]);

/**
 * @param {number} value
 * @param {number} digits
 */
const rounded = (value, digits) => String(Number(value.toFixed(digits)));

/**
 * `1h2m3s` from a minute on; below that, the largest unit of which there is at least one.
 * @param {number} ms
 * @param {unknown} unit
 */
function duration(ms, unit) {
  const fixed = TIME_UNITS.get(unit);
  if (fixed) return fixed[1](ms).toFixed(2) + fixed[0];
  if (ms >= 6e4) {
    const [hours, minutes, seconds] = [ms / 36e5, (ms / 6e4) % 60, (ms / 1e3) % 60].map(Math.floor);
    return `${hours ? `${hours}h` : ''}${minutes}m${seconds}s`;
  }
  const fitting = [...TIME_UNITS.values()].find(([, convert]) => convert(ms) >= 1);
  if (fitting) return rounded(fitting[1](ms), 2) + fitting[0];
  return ms ? `${Math.trunc(ms * 1e6)}ns` : '0s';
}

/**
 * Decimal prefixes, and at least two digits: 5 B, 1.5 kB, 15 kB.
 * @param {number} count
 */
function bytes(count) {
  if (count < 10) return `${rounded(count, 2)} B`;
  let [value, prefix] = [count, ''];
  for (const larger of 'kMGTPE') {
    if (value >= 1e3) [value, prefix] = [value / 1e3, larger];
  }
  const tenths = Math.round(value * 10) / 10;
  return `${tenths.toFixed(tenths < 10 ? 1 : 0)} ${prefix}B`;
}

/**
 * Cut off, not rounded, so that 100.00% means all. The addend keeps 0.349 from becoming 34.89%.
 * @param {number} part
 */
const percentage = (part) => `${(Math.trunc(part * 1e4 + 1e-9) / 100).toFixed(2)}%`;

/**
 * @param {number} value
 * @param {{ type?: string, contains?: string }} metric
 * @param {unknown} [unit]
 */
function humanizeValue(value, { type, contains }, unit) {
  if (type === 'rate') return percentage(value);
  if (contains === 'data') return bytes(value);
  return contains === 'time' ? duration(value, unit) : rounded(value, 6);
}

/**
 * @param {Metric} metric
 * @param {Units} [units]
 */
function columnsOf(metric, { summaryTimeUnit, summaryTrendStats } = {}) {
  const { type, values } = metric;
  const shown = (/** @type {string} */ key) => humanizeValue(values[key] ?? 0, metric, summaryTimeUnit);
  if (type === 'rate') return [shown('rate'), `${values.passes} out of ${values.passes + values.fails}`];
  if (type === 'gauge') return [shown('value'), `min=${shown('min')}`, `max=${shown('max')}`];
  if (type !== 'trend') return [shown('count'), `${shown('rate')}/s`];
  return (summaryTrendStats ?? DEFAULT_STATS).map((key) => `${key}=${key === 'count' ? values.count : shown(key)}`);
}

/**
 * A metric's name without its tags.
 * @param {string} name
 */
const baseOf = (name) => name.split('{')[0];

/**
 * The name in a table, where a submetric shows only its tags.
 * @param {string} name
 */
const labelOf = (name) => (name === baseOf(name) ? name : `{ ${name.slice(baseOf(name).length + 1, -1)} }`);

/**
 * The checks of a group and of all groups in it.
 * @param {Group | undefined} group
 * @returns {Check[]}
 */
const checksOf = (group) => [...(group?.checks ?? []), ...(group?.groups ?? []).flatMap(checksOf)];

/** @param {Check} check */
const tally = ({ passes, fails }) => `↳  ${Math.floor((100 * passes) / (passes + fails))}% — ✓ ${passes} / ✗ ${fails}`;

/** @param {Metric} metric */
const hasFailed = (metric) => Object.values(metric.thresholds ?? {}).some(({ ok }) => !ok);

/**
 * The length of the longest text in each column.
 * @param {string[][]} rows
 */
function widthsOf(rows) {
  /** @type {number[]} */
  const widths = [];
  for (const row of rows) row.forEach((text, at) => (widths[at] = Math.max(widths[at] ?? 0, text.length)));
  return widths;
}

/** @param {unknown} hasColors */
function palette(hasColors) {
  const [bold, faint, red, green, cyan, faintCyan] = ['1', '2', '31', '32', '36', '36;2'].map(
    (code) => (/** @type {string} */ text) => (hasColors ? `\x1b[${code}m${text}\x1b[0m` : text),
  );
  return { bold, faint, red, green, cyan, faintCyan };
}

/** @type {Record<string, string>} */
const ENTITIES = { '<': '&lt;', '>': '&gt;', '&': '&amp;', '"': '&quot;', "'": '&#39;' };
/** @param {unknown} text */
const xml = (text) => String(text).replace(/[<>&'"]/g, (character) => ENTITIES[character]);

module.exports = {
  baseOf,
  checksOf,
  columnsOf,
  hasFailed,
  humanizeValue,
  labelOf,
  palette,
  percentage,
  rounded,
  tally,
  widthsOf,
  xml,
};
