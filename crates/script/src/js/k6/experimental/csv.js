'use strict';
const { my } = require('../../vu.js');
const { SharedArray } = require('../data.js');

function* records(text, delimiter = ',', quote = '"') {
  let [row, field, isQuoted] = [[], '', false];
  for (let at = 0; at < text.length; at++) {
    const c = text[at];
    if (isQuoted) {
      if (c !== quote) field += c;
      else if (text[at + 1] === quote) field += text[++at];
      else isQuoted = false;
    } else if (c === quote && field === '') isQuoted = true;
    else if (c === delimiter) [field] = [(row.push(field), '')];
    else if (c === '\n' || c === '\r') {
      if (c === '\r' && text[at + 1] === '\n') at++;
      if (field !== '' || row.length > 0) yield [...row, field];
      [row, field] = [[], ''];
    } else field += c;
  }
  if (field !== '' || row.length > 0) yield [...row, field];
}
function* rowsOf(file, { delimiter, skipFirstLine, fromLine = 0, toLine = Infinity, asObjects } = {}) {
  const first = Math.max(fromLine, skipFirstLine || asObjects ? 1 : 0);
  let [line, names] = [0];
  for (const row of records(host.text(file.bytes), delimiter || ',')) {
    if (line > toLine) return;
    names ??= row;
    if (line++ >= first) yield asObjects ? Object.fromEntries(names.map((name, at) => [name, row[at]])) : row;
  }
}
const csv = {
  async parse(file, options) {
    const all = () => [...rowsOf(file, options)];
    return my().runs ? all() : new SharedArray(JSON.stringify(['csv', file.path, options]), all);
  },
  Parser: class {
    constructor(file, options) {
      Object.defineProperty(this, 'rows', { value: rowsOf(file, options) });
    }
    async next() {
      const { done, value } = this.rows.next();
      return { done: !!done, value };
    }
  },
};

module.exports = csv;
