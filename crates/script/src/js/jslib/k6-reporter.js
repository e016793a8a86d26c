// The library `k6-reporter`: the summary as a web page.
'use strict';
const { checksOf, hasFailed, humanizeValue, xml } = require('./summary/values.js');

/** @typedef {import('./summary/values.js').Summary} Summary */
/** @typedef {[name: string, cells: unknown[], isFailed: boolean]} Row */

const STYLE = `body{font:15px/1.4 system-ui;margin:2rem auto;padding:0 1rem;max-width:64rem;color-scheme:light dark}
section{overflow-x:auto}table{border-collapse:collapse;width:100%;font-variant-numeric:tabular-nums}
th,td{padding:.3rem .6rem;text-align:right;border-bottom:1px solid #8884;white-space:nowrap}th:first-child{text-align:left}
tbody th{font-weight:400;white-space:normal}.failed th,.bad dd{color:#d33;font-weight:600}.failed th::before{content:"✗ "}
dl{display:flex;flex-wrap:wrap;gap:1rem}dl div{flex:1 9rem;padding:1rem;border:1px solid #8884;border-radius:.5rem}
dd{margin:0;font-size:2rem}`;

/** @type {[type: string, title: string, keys: string[]][]} Trends have the keys that the options select. */
const TABLES = [
  ['trend', 'Trends', []],
  ['rate', 'Rates', ['rate', 'passes', 'fails']],
  ['counter', 'Counters', ['count', 'rate']],
  ['gauge', 'Gauges', ['value', 'min', 'max']],
];

/** @type {(title: string, heads: string[], rows: Row[]) => string} */
function table(title, heads, rows) {
  if (rows.length === 0) return '';
  /** @type {(tag: string, cells: unknown[]) => string} */
  const all = (tag, cells) => cells.map((cell) => `<${tag}>${xml(cell)}</${tag}>`).join('');
  const body = rows.map(([name, cells, isFailed]) => `<tr${isFailed ? ' class="failed"' : ''}>${all('th', [name])}${all('td', cells)}</tr>`);
  return `<section><h2>${title}</h2><table><thead><tr>${all('th', ['Name', ...heads])}</tr></thead><tbody>${body.join('\n')}</tbody></table></section>`;
}

/** @param {Summary} data */
function metricTables({ metrics, options }) {
  return TABLES.map(([type, title, given]) => {
    const own = Object.keys(metrics).sort().filter((name) => metrics[name].type === type);
    const keys = given.length > 0 ? given : (options?.summaryTrendStats ?? Object.keys(metrics[own[0]]?.values ?? {}));
    return table(title, keys, own.map((name) => {
      const metric = metrics[name];
      /** @param {string} key */
      const shown = (key) => {
        const value = metric.values[key] ?? 0;
        if (key === 'passes' || key === 'fails' || (key === 'count' && type === 'trend')) return value;
        return humanizeValue(value, metric, options?.summaryTimeUnit) + (type === 'counter' && key === 'rate' ? '/s' : '');
      };
      return [name, keys.map(shown), hasFailed(metric)];
    }));
  });
}

/** @param {Summary} data */
function htmlReport(data, { title = 'k6 results' } = {}) {
  const { metrics } = data;
  const checks = checksOf(data.root_group);
  /** @type {Row[]} */
  const thresholds = Object.entries(metrics).flatMap(([name, metric]) =>
    Object.entries(metric.thresholds ?? {}).map(([condition, { ok }]) => /** @type {Row} */ ([`${name}: ${condition}`, [ok ? 'passed' : 'failed'], !ok])));
  /** @type {[name: string, count: number, isBad: boolean][]} */
  const totals = [
    ['Requests', metrics.http_reqs?.values.count ?? 0, false],
    ['Failed requests', metrics.http_req_failed?.values.passes ?? 0, true],
    ['Failed thresholds', thresholds.filter(([, , isFailed]) => isFailed).length, true],
    ['Failed checks', checks.reduce((sum, { fails }) => sum + fails, 0), true],
  ];
  const tiles = totals.map(([name, count, isBad]) => `<div${isBad && count > 0 ? ' class="bad"' : ''}><dt>${name}</dt><dd>${xml(count)}</dd></div>`);
  return [
    '<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">',
    `<title>${xml(title)}</title><style>${STYLE}</style><h1>${xml(title)}</h1><dl>${tiles.join('')}</dl>`,
    ...metricTables(data),
    table('Thresholds', ['result'], thresholds),
    table('Checks', ['passes', 'fails'], checks.map(({ path, passes, fails }) => [path, [passes, fails], fails > 0])),
    '</html>',
  ].join('\n');
}

module.exports = { htmlReport };
