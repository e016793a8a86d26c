// The layout of k6-summary, which k6 had before 1.0: checks by group, then one table of all metrics.
'use strict';
const { baseOf, columnsOf, hasFailed, labelOf, palette, tally, widthsOf } = require('./values.js');

/** @typedef {import('./values.js').Metric} Metric */
/** @typedef {import('./values.js').Units} Units */
/** @typedef {ReturnType<typeof palette>} Palette */

/**
 * @param {import('./values.js').Group} group
 * @param {string} outer Indentation.
 * @param {Palette} paint
 * @returns {string[]}
 */
function groupLines({ name, checks = [], groups = [] }, outer, paint) {
  const indent = name ? `${outer}  ` : outer;
  const results = checks.map((check) =>
    check.fails === 0
      ? paint.green(`${indent}✓ ${check.name}`)
      : paint.red(`${indent}✗ ${check.name}\n${indent} ${tally(check)}`),
  );
  return [
    ...(name ? [`${outer}█ ${name}`, ''] : []),
    ...(checks.length > 0 ? [...results, ''] : []),
    ...groups.flatMap((group) => groupLines(group, indent, paint)),
  ];
}

/**
 * @param {Metric} metric
 * @param {Units} units
 */
function cellsOf(metric, units) {
  const cells = columnsOf(metric, units);
  return metric.type === 'rate' ? [cells[0], `✓ ${metric.values.passes}`, `✗ ${metric.values.fails}`] : cells;
}

/**
 * @param {Record<string, Metric>} metrics
 * @param {Units} units
 * @param {Palette} paint
 */
function metricLines(metrics, units, paint) {
  const names = Object.keys(metrics).sort((a, b) => baseOf(a).localeCompare(baseOf(b)) || a.localeCompare(b));
  const rows = names.map((name) => {
    const metric = metrics[name];
    const inset = name === baseOf(name) ? '' : '  ';
    return { metric, inset, label: labelOf(name), isTrend: metric.type === 'trend', cells: cellsOf(metric, units) };
  });
  const nameWidth = Math.max(...rows.map(({ inset, label }) => inset.length + label.length));
  const [trendWidths, otherWidths] = [true, false].map((wanted) =>
    widthsOf(rows.filter(({ isTrend }) => isTrend === wanted).map(({ cells }) => cells)),
  );
  return rows.map(({ metric, inset, label, isTrend, cells }) => {
    const mark = !metric.thresholds ? ' ' : hasFailed(metric) ? paint.red('✗') : paint.green('✓');
    const dots = paint.faint(`${'.'.repeat(nameWidth - inset.length - label.length + 3)}:`);
    const shown = cells.map((cell, at) => {
      const gap = ' '.repeat((isTrend ? trendWidths : otherWidths)[at] - cell.length);
      if (isTrend) return cell.replace(/(?<==).*/, paint.cyan) + gap;
      return at === 0 ? paint.cyan(cell) + gap : paint.faintCyan(cell) + (cells.length > 2 ? gap : '');
    });
    return `${inset}${mark} ${label}${dots} ${shown.join(' ')}`;
  });
}

/**
 * @param {import('./values.js').Summary} data
 * @param {Units & { indent?: string, enableColors?: boolean }} [options]
 */
function textSummary(data, options) {
  const { indent, enableColors, ...units } = { indent: ' ', enableColors: true, ...data.options, ...options };
  const paint = palette(enableColors);
  const checks = data.root_group ? groupLines(data.root_group, `${indent}    `, paint) : [];
  return [...checks, ...metricLines(data.metrics, units, paint).map((line) => `${indent}  ${line}`)].join('\n');
}

module.exports = { textSummary };
