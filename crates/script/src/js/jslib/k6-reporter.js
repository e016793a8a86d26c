// The library `k6-reporter`: the summary as a web page.
'use strict';
const { checksOf, columnsOf, hasFailed, xml } = require('./summary/values.js');

const STYLE =
  'body{font:15px system-ui;margin:2rem;color-scheme:light dark}table{border-collapse:collapse;margin:1rem 0}' +
  'th,td{padding:.3rem .8rem;text-align:left;border-bottom:1px solid #8884}.failed th{color:#d33}';

/**
 * @param {string} name
 * @param {unknown[]} cells
 * @param {boolean} isFailed
 */
function row(name, cells, isFailed) {
  const shown = cells.map((cell) => `<td>${xml(cell)}</td>`).join('');
  return `<tr${isFailed ? ' class="failed"' : ''}><th>${xml(name)}</th>${shown}</tr>`;
}

/** @param {import('./summary/values.js').Summary} data */
function htmlReport({ metrics, root_group, options }, { title = 'k6 results' } = {}) {
  const names = Object.keys(metrics).sort();
  return [
    `<!doctype html><html lang="en"><meta charset="utf-8"><title>${xml(title)}</title><style>${STYLE}</style>`,
    `<h1>${xml(title)}</h1><h2>Metrics</h2><table>`,
    ...names.map((name) => row(name, columnsOf(metrics[name], options), hasFailed(metrics[name]))),
    '</table><h2>Checks</h2><table><tr><th>Check</th><th>Passed</th><th>Failed</th></tr>',
    ...checksOf(root_group).map(({ path, passes, fails }) => row(path, [passes, fails], fails > 0)),
    '</table></html>',
  ].join('\n');
}

module.exports = { htmlReport };
