import { SeekMode, open as openFile } from 'k6/experimental/fs';
// `hyperscale k6` also refuses in an iteration what k6 refuses there.
import { record, settled } from './lib/record.js';

const file = await openFile('./lib/rows.csv');
const withoutPath = await settled(openFile(''));

async function read(size) {
  const buffer = new Uint8Array(size);
  return [await file.read(buffer), String.fromCharCode(...buffer.filter(Boolean))];
}

export default async function () {
  const { name, size } = await file.stat();
  record('stat', [name, size]);
  record('reads', [await read(4), await read(0), await read(100), await read(1)]);
  const { Start, Current, End } = SeekMode;
  const seeks = [[2, Start], [-1, Current], [0, End], [-3, End], [size, Start], [-1, Start], [1, End], [99, Start]];
  for (const [offset, mode] of [...seeks, [1.5, Start], [0, 7], [0], ['1', Start]]) {
    record(`seek ${offset} ${mode}`, [await settled(file.seek(offset, mode)), await read(2)]);
  }
  record('mistakes', [withoutPath, await settled(file.read([])), await settled(openFile('./lib/rows.csv'))]);
}
