// The page is our own, so these values are not those of the original.
import { parseHTML } from 'k6/html';
import { htmlReport } from 'https://raw.githubusercontent.com/benc-uk/k6-reporter/main/dist/bundle.js';
import { humanizeValue } from 'https://jslib.k6.io/k6-summary/0.1.0/index.js';
import { expecting, same } from './lib/same.js';

export const options = { thresholds: expecting(3) };

const wait = { type: 'gauge', contains: 'time', values: { value: 1500, min: 1, max: 1500 } };
const DATA = {
  metrics: { wait, late: { ...wait, thresholds: { 'value<1': { ok: false } } } },
  root_group: { groups: [{ checks: [{ path: '::shop::<paid>', passes: 2, fails: 1 }] }] },
};

export default function () {
  const page = parseHTML(htmlReport(DATA, { title: 'a <b>' }));
  same('title', page.find('h1').text(), 'a <b>');
  same('first value', page.find('td').first().text(), humanizeValue(1500, wait));
  same('failures', page.find('.failed th').map((at, cell) => cell.text()), ['late', 'late: value<1', '::shop::<paid>']);
}
