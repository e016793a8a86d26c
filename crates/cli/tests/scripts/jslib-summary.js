import { parseHTML } from 'k6/html';
import { jUnit, textSummary } from 'https://jslib.k6.io/k6-summary/0.1.0/index.js';
import { expecting, same } from './lib/same.js';

export const options = { thresholds: expecting(4) };

const DATA = {
  options: { summaryTrendStats: ['avg', 'p(95)', 'count'], summaryTimeUnit: '' },
  root_group: {
    name: '',
    checks: [{ name: 'up', passes: 2, fails: 0 }],
    groups: [{ name: 'shop', checks: [{ name: 'paid', passes: 2, fails: 1 }], groups: [] }],
  },
  metrics: {
    wait_all: { type: 'trend', contains: 'time', values: { avg: 0.25, 'p(95)': 61000, count: 3 } },
    'wait{a:b}': { type: 'trend', contains: 'time', values: { avg: 9, 'p(95)': 10, count: 1 } },
    wait: { type: 'trend', contains: 'time', values: { avg: 1500, 'p(95)': 12.5, count: 12 } },
    checks: { type: 'rate', values: { rate: 0.8, passes: 4, fails: 1 }, thresholds: { 'rate>0.9': { ok: false } } },
    data: {
      type: 'counter',
      contains: 'data',
      values: { count: 9960, rate: 99 },
      thresholds: { 'rate>1': { ok: true } },
    },
    vus: { type: 'gauge', values: { value: 1, min: 1, max: 10 } },
  },
};
const LINES = [
  '     ✓ up',
  '',
  '     █ shop',
  '',
  '       ✗ paid',
  '        ↳  66% — ✓ 2 / ✗ 1',
  '',
  '   ✗ checks......: 80.00% ✓ 4    ✗ 1   ',
  '   ✓ data........: 10 kB  99 B/s',
  '     vus.........: 1      min=1  max=10',
  '     wait........: avg=1.5s  p(95)=12.5ms count=12',
  '       { a:b }...: avg=9ms   p(95)=10ms   count=1 ',
  '     wait_all....: avg=250µs p(95)=1m1s   count=3 ',
];

export default function () {
  same('text', textSummary(DATA, { enableColors: false }).split('\n'), LINES);
  const colored = textSummary(DATA, { indent: '', summaryTimeUnit: 's' }).split('\n');
  same('colors and units', [colored[0], colored[7], colored[10]].map((line) => line.replaceAll('\x1b', '^')), [
    '^[32m    ✓ up^[0m',
    '  ^[31m✗^[0m checks^[2m......:^[0m ^[36m80.00%^[0m ^[36;2m✓ 4^[0m    ^[36;2m✗ 1^[0m   ',
    '    wait^[2m........:^[0m avg=^[36m1.50s^[0m p(95)=^[36m0.01s^[0m  count=^[36m12^[0m',
  ]);
  const report = parseHTML(jUnit(DATA, { name: 'a & b', classname: 'shop' }));
  const suite = report.find('testsuite');
  same('JUnit suite', ['name', 'tests', 'failures'].map((name) => suite.attr(name)), ['a & b', '2', '1']);
  const failure = report.find('failure');
  same('JUnit failure', [failure.parent().attr('name'), failure.parent().attr('classname'), failure.attr('message')], [
    'checks - rate>0.9',
    'shop',
    'rate threshold failed: rate value: 0.8, passes value: 4, fails value: 1',
  ]);
}
