// The module `k6/experimental/csv`.
'use strict';
const { strictlyInInit, my } = require('../../vu.js');
const { SharedArray } = require('../data.js');
const { CsvReader } = require('./csv-reader.js');
const { cursorOf } = require('./file.js');

/**
 * `fromLine` and `toLine` count records from 0, and include both ends.
 * @typedef {object} Options
 * @property {string} [delimiter]
 * @property {boolean} [skipFirstLine]
 * @property {number} [fromLine]
 * @property {number} [toLine]
 * @property {boolean} [asObjects]
 */

/** @param {Options} options */
function validate({ delimiter = ',', skipFirstLine, fromLine, toLine, asObjects }) {
  if (!/^[^"\r\n\x80-\uffff]$/.test(delimiter)) {
    throw new Error(`invalid delimiter ${JSON.stringify(delimiter)}: expected one ASCII character`);
  }
  if (Number(fromLine) < 0 || Number(toLine) < 0 || Number(fromLine) >= Number(toLine)) {
    throw new RangeError(`invalid lines from ${fromLine} to ${toLine}: expected 0 <= fromLine < toLine`);
  }
  if (asObjects && (skipFirstLine || Number(fromLine) > 0)) {
    throw new Error('asObjects needs the first line, so it cannot be combined with skipFirstLine or fromLine');
  }
}

/**
 * Skips to the first record. Returns a function that gives each record, and nothing at the end.
 * @param {unknown} file
 * @param {Options} options
 */
function recordsOf(file, options) {
  validate(options);
  const { delimiter = ',', skipFirstLine, fromLine, toLine, asObjects } = options;
  const reader = new CsvReader(cursorOf(file), String(delimiter));
  const first = Number(fromLine) || (skipFirstLine || asObjects ? 1 : 0);
  const last = Number(toLine) || Infinity;
  let line = 0;
  /** @type {string[]} */
  let names = [];
  for (; line < first; line++) {
    const skipped = reader.read();
    if (!skipped) throw new Error(`cannot start at line ${first}: the file has ${line} records`);
    names = skipped;
  }
  return () => {
    const fields = line > last ? undefined : reader.read();
    if (!fields) return undefined;
    line++;
    return asObjects ? Object.fromEntries(names.map((name, at) => [name, fields[at]])) : fields;
  };
}

/**
 * In the init context, all VUs share the result.
 * @param {{ path: string }} file
 * @param {Options | null} [options]
 */
async function parse(file, options) {
  const cursor = cursorOf(file);
  const name = JSON.stringify(['csv', file.path, cursor.at, options]);
  const next = recordsOf(file, options ?? {});
  const all = () => {
    const records = [];
    for (let record = next(); record; record = next()) records.push(record);
    return records;
  };
  const records = my().runs ? all() : Reflect.construct(SharedArray, [name, all]);
  cursor.at = cursor.bytes.length; // Also for the VUs that did not have to read it.
  return records;
}

class Parser {
  #next;

  /**
   * @param {unknown} file
   * @param {Options | null} [options]
   */
  constructor(file, options) {
    strictlyInInit('creating a CSV parser');
    this.#next = recordsOf(file, options ?? {});
  }

  async next() {
    const value = this.#next();
    return { done: !value, value: value ?? [] };
  }
}

module.exports = { Parser, parse };
