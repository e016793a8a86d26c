'use strict';

const rounded = (value, digits) => String(Number(value.toFixed(digits)));
// Milliseconds in the units that `summaryTimeUnit` can ask for.
const FIXED_UNITS = new Map([['s', ['s', (ms) => ms / 1e3]], ['ms', ['ms', (ms) => ms]], ['us', ['µs', (ms) => ms * 1e3]]]);
// 1h2m3s from a minute on; below that, the largest unit of which there is at least one.
const duration = (ms, unit) => {
  const fixed = FIXED_UNITS.get(unit);
  if (fixed) return fixed[1](ms).toFixed(2) + fixed[0];
  if (ms >= 6e4) {
    const parts = [[ms / 36e5, 'h'], [(ms / 6e4) % 60, 'm'], [(ms / 1e3) % 60, 's']];
    return parts.slice(ms >= 36e5 ? 0 : 1).map(([count, name]) => Math.floor(count) + name).join('');
  }
  const fitting = [...FIXED_UNITS.values()].find(([, convert]) => convert(ms) >= 1);
  if (fitting) return rounded(fitting[1](ms), 2) + fitting[0];
  return ms ? `${Math.trunc(ms * 1e6)}ns` : '0s';
};
// Decimal prefixes, and at least two digits: 5 B, 1.5 kB, 15 kB.
const bytes = (count) => {
  let [value, prefix] = [count, ''];
  for (const larger of 'kMGTP') {
    if (value >= 1e3) [value, prefix] = [value / 1e3, larger];
  }
  const digits = value >= 10 ? value.toFixed(0) : prefix ? value.toFixed(1) : rounded(value, 2);
  return `${digits} ${prefix}B`;
};
// Cut off, not rounded: 100.00% means all. The addend keeps 0.349 from becoming 34.89%.
const percentage = (part) => `${(Math.trunc(part * 1e4 + 1e-9) / 100).toFixed(2)}%`;
const FORMATS = new Map([['data', bytes], ['time', duration]]);
const humanizeValue = (value, { type, contains }, unit) => {
  const format = type === 'rate' ? percentage : FORMATS.get(contains);
  return format ? format(value, unit) : rounded(value, 6);
};
const columnsOf = (metric, stats, unit) => {
  const { type, values } = metric;
  const shown = (value) => humanizeValue(value, metric, unit);
  if (type === 'trend') return stats.map((stat) => `${stat}=${shown(values[stat] ?? 0)}`);
  if (type === 'rate') return [shown(values.rate), `${values.passes} out of ${values.passes + values.fails}`];
  if (type === 'gauge') return [shown(values.value), `min=${shown(values.min)}`, `max=${shown(values.max)}`];
  return [shown(values.count), `${metric.contains === 'data' ? shown(values.rate) : rounded(values.rate, 6)}/s`];
};
const SECTIONS = [
  ['HTTP', /^http_/],
  ['WEBSOCKET', /^ws_/],
  ['GRPC', /^grpc_/],
  ['EXECUTION', /^(iteration|vus|dropped_iterations)/],
  ['NETWORK', /^data_/],
];
const IN_FULL_ONLY = /^(http_req_(blocked|connecting|receiving|sending|tls_handshaking|waiting)|group_duration)$/;
const textSummary = (data, given = {}) => {
  const { indent = ' ', enableColors = false, isFull = false } = given;
  const paint = (code) => (text) => (enableColors ? `\x1b[${code}m${text}\x1b[0m` : text);
  const [green, red, faint, bold] = [paint(32), paint(31), paint(2), paint(1)];
  const mark = (ok) => (ok ? green('✓') : red('✗'));
  const options = data.options || {};
  const unit = options.summaryTimeUnit;
  const stats = options.summaryTrendStats || ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];
  const all = data.metrics || {};
  const base = (name) => name.split('{')[0];
  const names = Object.keys(all).sort((a, b) => (base(a) === base(b) ? (a < b ? -1 : 1) : base(a) < base(b) ? -1 : 1));
  const lines = [];

  const judged = names.filter((name) => all[name].thresholds && Object.keys(all[name].thresholds).length > 0);
  if (judged.length > 0) {
    lines.push(`${bold('█ THRESHOLDS')} `, '');
    for (const name of judged) {
      const metric = all[name];
      // A part stands below its metric, if that has thresholds, too.
      const isBelow = base(name) !== name && judged.includes(base(name));
      const left = isBelow ? '    ' : '  ';
      lines.push(`${left}${isBelow ? name.slice(base(name).length) : name}`);
      for (const [condition, { ok, value }] of Object.entries(metric.thresholds)) {
        const stat = /^\s*(p\([\d.]+\)|\w+)/.exec(condition)[1];
        const found = value ?? metric.values[stat];
        lines.push(`${left}${mark(ok)} '${condition}'${found === undefined ? '' : ` ${stat}=${humanizeValue(found, stat === 'count' ? { ...metric, type: 'counter' } : metric, unit)}`}`);
      }
      lines.push('');
    }
    lines.push('');
  }

  lines.push(`${bold('█ TOTAL RESULTS')} `, '');
  const groups = [];
  const collect = (group) => {
    groups.push(...(group.checks || []));
    (group.groups || []).forEach(collect);
  };
  if (data.root_group) collect(data.root_group);
  const total = all.checks && all.checks.values;
  if (total && total.passes + total.fails > 0) {
    const count = total.passes + total.fails;
    const seconds = ((data.state && data.state.testRunDurationMs) || 1) / 1e3;
    const percent = (part) => percentage(part / count);
    const rows = [['checks_total', String(count), `${rounded(count / seconds, 6)}/s`], ['checks_succeeded', percent(total.passes), `${total.passes} out of ${count}`], ['checks_failed', percent(total.fails), `${total.fails} out of ${count}`]];
    const width = Math.max(...rows.map((row) => row[1].length));
    for (const [name, first, second] of rows) lines.push(`  ${name}${faint('.'.repeat(35 - name.length))}: ${first.padEnd(width)} ${second}`);
    lines.push('');
    for (const { name, passes, fails } of groups) {
      lines.push(`  ${mark(fails === 0)} ${name}`);
      if (fails > 0) lines.push(`    ↳  ${Math.floor((passes / (passes + fails)) * 100)}% — ✓ ${passes} / ✗ ${fails}`);
    }
    lines.push('');
  }

  const shownNames = names.filter((name) => base(name) !== 'checks' && (isFull || !IN_FULL_ONLY.test(name)));
  const columns = new Map(shownNames.map((name) => [name, columnsOf(all[name], stats, unit)]));
  const widths = { trend: [], other: [] };
  for (const name of shownNames) {
    const of = all[name].type === 'trend' ? widths.trend : widths.other;
    columns.get(name).forEach((text, at) => (of[at] = Math.max(of[at] || 0, text.length)));
  }
  const label = (name) => {
    const sub = name.slice(base(name).length);
    return sub ? `  { ${sub.slice(1, -1)} }` : name;
  };
  const dots = Math.max(32, ...shownNames.map((name) => label(name).length)) + 3;
  const of = (name) => SECTIONS.findIndex(([, pattern]) => pattern.test(name));
  for (const [title, at] of [['CUSTOM', -1], ...SECTIONS.map(([title], at) => [title, at])]) {
    const chosen = shownNames.filter((name) => of(name) === at);
    if (chosen.length === 0) continue;
    lines.push(`  ${bold(title)}`);
    for (const name of chosen) {
      const width = all[name].type === 'trend' ? widths.trend : widths.other;
      const values = columns.get(name).map((text, at) => text.padEnd(width[at])).join(' ').trimEnd();
      lines.push(`  ${label(name)}${faint('.'.repeat(dots - label(name).length))}: ${values}`);
    }
    lines.push('');
  }
  return lines.map((line) => (line ? indent + indent + line : line)).join('\n') + '\n';
};
const xml = (text) => String(text).replace(/[<>&'"]/g, (c) => `&#${c.charCodeAt(0)};`);
const jUnit = (data, { name = 'k6 thresholds' } = {}) => {
  const cases = [];
  let failures = 0;
  for (const [metric, { thresholds }] of Object.entries(data.metrics)) {
    for (const [condition, { ok }] of Object.entries(thresholds || {})) {
      if (!ok) failures++;
      const title = xml(`${metric} - ${condition}`);
      cases.push(ok ? `<testcase name="${title}" />` : `<testcase name="${title}"><failure message="failed" /></testcase>`);
    }
  }
  return `<?xml version="1.0"?>\n<testsuites tests="${cases.length}" failures="${failures}">\n<testsuite name="${xml(name)}" tests="${cases.length}" failures="${failures}">${cases.join('\n')}\n</testsuite>\n</testsuites>`;
};
const summary = { textSummary, jUnit, humanizeValue };

module.exports = { ...summary, columnsOf, xml };
