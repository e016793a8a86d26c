'use strict';
const { columnsOf, xml } = require('./k6-summary.js');

const htmlReport = (data, { title = 'k6 results' } = {}) => {
  const stats = ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];
  const rows = Object.entries(data.metrics)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, metric]) => {
      const failed = Object.values(metric.thresholds || {}).some(({ ok }) => !ok);
      const cells = columnsOf(metric, stats).map((text) => `<td>${xml(text)}</td>`);
      return `<tr${failed ? ' class="failed"' : ''}><th>${xml(name)}</th>${cells.join('')}</tr>`;
    });
  const checks = [];
  const collect = (group) => {
    for (const { path, passes, fails } of group.checks || []) checks.push(`<tr${fails ? ' class="failed"' : ''}><th>${xml(path)}</th><td>${passes}</td><td>${fails}</td></tr>`);
    (group.groups || []).forEach(collect);
  };
  if (data.root_group) collect(data.root_group);
  const style = 'body{font:15px system-ui;margin:2rem;color-scheme:light dark}table{border-collapse:collapse;margin:1rem 0}th,td{padding:.3rem .8rem;text-align:left;border-bottom:1px solid #8884}.failed th{color:#d33}';
  return `<!doctype html><html lang="en"><meta charset="utf-8"><title>${xml(title)}</title><style>${style}</style><h1>${xml(title)}</h1><h2>Metrics</h2><table>${rows.join('\n')}</table><h2>Checks</h2><table><tr><th>Check</th><th>Passed</th><th>Failed</th></tr>${checks.join('\n')}</table></html>`;
};

module.exports = { htmlReport };
