// The summary that k6 1.x prints at the end of a test: thresholds, checks, and metrics by section.
'use strict';
const { baseOf, checksOf, columnsOf, humanizeValue, labelOf, palette, percentage, rounded, tally, widthsOf } =
  require('./values.js');

/** @typedef {import('./values.js').Summary} Summary */
/** @typedef {ReturnType<typeof palette>} Palette */

/** @type {[string, RegExp][]} */
const SECTIONS = [
  ['HTTP', /^http_/],
  ['WEBSOCKET', /^ws_/],
  ['GRPC', /^grpc_/],
  ['EXECUTION', /^(iteration|vus|dropped_iterations)/],
  ['NETWORK', /^data_/],
  ['BROWSER', /^browser_(data|http)_/],
  ['WEB_VITALS', /^browser_web_vital_/],
];
const IN_FULL_ONLY = /^(http_req_(blocked|connecting|receiving|sending|tls_handshaking|waiting)|group_duration)$/;

/**
 * @param {boolean} ok
 * @param {Palette} paint
 */
const mark = (ok, paint) => (ok ? paint.green('✓') : paint.red('✗'));

/**
 * @param {Summary} data
 * @param {string[]} names
 * @param {Palette} paint
 */
function thresholdLines({ metrics, options }, names, paint) {
  const judged = names.filter((name) => Object.keys(metrics[name].thresholds ?? {}).length > 0);
  const lines = judged.flatMap((name) => {
    const metric = metrics[name];
    // A submetric is shown below its metric if that has thresholds, too.
    const isBelow = baseOf(name) !== name && judged.includes(baseOf(name));
    const indent = isBelow ? '    ' : '  ';
    const results = Object.entries(metric.thresholds ?? {}).map(([condition, { ok, value, doubt }]) => {
      const [stat = ''] = /p\([\d.]+\)|\w+/.exec(condition) ?? [];
      const found = value ?? metric.values[stat];
      const kind = stat === 'count' ? { ...metric, type: 'counter' } : metric;
      const shown = found === undefined ? '' : ` ${stat}=${humanizeValue(found, kind, options?.summaryTimeUnit)}`;
      if (doubt) return `${indent}? '${condition}'${shown}, inconclusive: ${doubt}`;
      return `${indent}${mark(ok, paint)} '${condition}'${shown}`;
    });
    return [indent + (isBelow ? name.slice(baseOf(name).length) : name), ...results, ''];
  });
  return lines.length > 0 ? [`${paint.bold('█ THRESHOLDS')} `, '', ...lines, ''] : [];
}

/**
 * @param {Summary} data
 * @param {Palette} paint
 */
function checkLines({ metrics, root_group, state }, paint) {
  const { passes = 0, fails = 0 } = metrics.checks?.values ?? {};
  const count = passes + fails;
  if (count === 0) return [];
  const seconds = (state?.testRunDurationMs || 1) / 1e3;
  const rows = [
    ['checks_total', String(count), `${rounded(count / seconds, 6)}/s`],
    ['checks_succeeded', percentage(passes / count), `${passes} out of ${count}`],
    ['checks_failed', percentage(fails / count), `${fails} out of ${count}`],
  ];
  const [, width] = widthsOf(rows);
  const totals = rows.map(
    ([name, sum, rest]) => `  ${name}${paint.faint('.'.repeat(35 - name.length))}: ${sum.padEnd(width)} ${rest}`,
  );
  const results = checksOf(root_group).flatMap((check) => [
    `  ${mark(check.fails === 0, paint)} ${check.name}`,
    ...(check.fails > 0 ? [`    ${tally(check)}`] : []),
  ]);
  return [...totals, '', ...results, ''];
}

/**
 * @param {Summary} data
 * @param {string[]} names
 * @param {Palette} paint
 */
function metricLines({ metrics, options }, names, paint) {
  const rows = names.map((name) => ({
    label: (name === baseOf(name) ? '' : '  ') + labelOf(name),
    section: SECTIONS.find(([, pattern]) => pattern.test(name))?.[0] ?? 'CUSTOM',
    isTrend: metrics[name].type === 'trend',
    cells: columnsOf(metrics[name], options),
  }));
  const [trendWidths, otherWidths] = [true, false].map((wanted) =>
    widthsOf(rows.filter(({ isTrend }) => isTrend === wanted).map(({ cells }) => cells)),
  );
  const nameWidth = Math.max(32, ...rows.map(({ label }) => label.length)) + 3;
  return ['CUSTOM', ...SECTIONS.map(([title]) => title)].flatMap((title) => {
    const lines = rows.filter(({ section }) => section === title).map(({ label, isTrend, cells }) => {
      const values = cells.map((cell, at) => cell.padEnd((isTrend ? trendWidths : otherWidths)[at]));
      return `  ${label}${paint.faint('.'.repeat(nameWidth - label.length))}: ${values.join(' ').trimEnd()}`;
    });
    return lines.length > 0 ? [`  ${paint.bold(title)}`, ...lines, ''] : [];
  });
}

/**
 * @param {Summary} data
 * @param {{ enableColors: boolean, isFull: boolean }} options
 */
function endOfTestSummary(data, { enableColors, isFull }) {
  const paint = palette(enableColors);
  const key = (/** @type {string} */ name) => name.replace('{', ' ');
  const names = Object.keys(data.metrics).sort((a, b) => (key(a) < key(b) ? -1 : 1));
  const inTable = names.filter((name) => baseOf(name) !== 'checks' && (isFull || !IN_FULL_ONLY.test(name)));
  const lines = [
    ...thresholdLines(data, names, paint),
    `${paint.bold('█ TOTAL RESULTS')} `,
    '',
    ...checkLines(data, paint),
    ...metricLines(data, inTable, paint),
  ];
  return `${lines.map((line) => line && `  ${line}`).join('\n')}\n`;
}

module.exports = { endOfTestSummary };
