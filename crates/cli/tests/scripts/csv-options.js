import csv from 'k6/experimental/csv';
// `hyperscale k6` also refuses in an iteration what k6 refuses there.
import { SeekMode, open as openFile } from 'k6/experimental/fs';
import { attempt, record } from './lib/record.js';

const VALID = [{}, { skipFirstLine: true }, { asObjects: true }, { fromLine: 2 }, { toLine: 1 }, { toLine: 0 }];
const INVALID = [{ fromLine: 2, toLine: 2 }, { fromLine: -1 }, { fromLine: 9 }, { asObjects: true, fromLine: 1 }];

const tables = [];
for (const options of VALID) {
  tables.push(await csv.parse(await openFile('./lib/quoted.csv'), { delimiter: ';', ...options }));
}
const refused = [attempt(() => new csv.Parser('./lib/rows.csv'))];
for (const options of [...INVALID, { delimiter: ';;' }]) {
  const file = await openFile('./lib/rows.csv');
  refused.push(attempt(() => typeof new csv.Parser(file, options)));
}
const rows = await openFile('./lib/rows.csv');
const parser = new csv.Parser(rows, { skipFirstLine: true });
const broken = new csv.Parser(await openFile('./lib/broken.csv'));

async function take(from, count) {
  const results = [];
  while (results.length < count) {
    results.push(await from.next().then(({ done, value }) => [done, value], () => 'error'));
  }
  return results;
}

export default async function () {
  tables.forEach((table, at) => record(`table ${at}`, [...table]));
  record('refused', refused);
  record('to the end', await take(parser, 4));
  await rows.seek(0, SeekMode.Start);
  record('after a seek', await take(parser, 2));
  record('broken', await take(broken, 7));
  record('parser in an iteration', attempt(() => new csv.Parser(rows)));
}
