// `Papa.unparse()`: arrays or objects as CSV.
'use strict';
const { BAD_DELIMITERS, usableDelimiter } = require('./dialect.js');

/**
 * @typedef {object} Config
 * @property {boolean | boolean[] | ((value: any, column: number) => boolean)} [quotes]
 * @property {string} [quoteChar]
 * @property {string} [escapeChar]
 * @property {string} [delimiter]
 * @property {string} [newline]
 * @property {boolean} [header]
 * @property {boolean | 'greedy'} [skipEmptyLines]
 * @property {string[]} [columns]
 * @property {boolean | RegExp} [escapeFormulae]
 */

// What a spreadsheet would run.
const FORMULA = /^[-+=@\t\r]/;

/** @type {(value: any) => any} */
const parsed = (value) => (typeof value === 'string' ? JSON.parse(value) : value);

/**
 * The names of the columns, which may be none, and the rows.
 * @param {any} input Rows, or `{ fields, data }`; also as JSON.
 * @param {string[] | undefined} columns
 * @returns {[string[], any[]]}
 */
function tableOf(input, columns) {
  const table = parsed(input);
  if (Array.isArray(table) && table.length === 0) return [columns ?? [], table];
  if (Array.isArray(table) && Array.isArray(table[0])) return [[], table];
  if (Array.isArray(table) && typeof table[0] === 'object') return [columns ?? Object.keys(table[0]), table];
  if (Array.isArray(table) || typeof table !== 'object' || table === null) {
    throw new Error('Papa.unparse() needs an array of arrays, an array of objects, or { fields, data }');
  }
  const data = parsed(table.data);
  if (!Array.isArray(data)) return [parsed(table.fields) || [], []];
  const hasRows = typeof data[0] === 'object';
  const names =
    table.fields || table.meta?.fields || columns || (hasRows && !Array.isArray(data[0]) ? Object.keys(data[0]) : []);
  return [parsed(names), hasRows ? data : [data]];
}

/**
 * The text of a cell, and whether it gets quotes.
 * @param {any} value
 * @param {number} column
 * @param {Config} config
 * @returns {[string, boolean]}
 */
function cellOf(value, column, { quotes, escapeFormulae }) {
  if (value === null || value === undefined) return ['', false];
  if (value instanceof Date) return [value.toJSON() ?? '', false];
  const pattern = escapeFormulae instanceof RegExp ? escapeFormulae : escapeFormulae && FORMULA;
  if (pattern && typeof value === 'string' && pattern.test(value)) return [`'${value}`, true];
  const text = value.toString();
  const isWanted =
    typeof quotes === 'function' ? quotes(value, column) : Array.isArray(quotes) ? quotes[column] : quotes === true;
  return [text, !!isWanted || /^ | $/.test(text) || BAD_DELIMITERS.some((sign) => text.includes(sign))];
}

/**
 * @param {any} input
 * @param {Config | null} [options]
 * @returns {string}
 */
function unparse(input, options) {
  const config = options ?? {};
  const { skipEmptyLines } = config;
  const [newline, quote] = [config.newline ?? '\r\n', config.quoteChar ?? '"'];
  const columns = Array.isArray(config.columns) ? config.columns : undefined;
  if (columns?.length === 0) throw new Error('"columns" needs at least one name');
  const dialect = {
    delimiter: usableDelimiter(config.delimiter),
    newline: '',
    quote,
    escape: config.escapeChar ?? quote,
    comment: '',
  };
  /** @type {(values: any[]) => string} */
  const lineOf = (values) => {
    const cells = values.map((value, column) => cellOf(value, column, config));
    return host.csv.write(cells.map(([text]) => text.toWellFormed()), cells.map(([, isQuoted]) => isQuoted), dialect);
  };

  const [names, rows] = tableOf(input, columns);
  let text = names.length > 0 && config.header !== false ? lineOf(names) + (rows.length > 0 ? newline : '') : '';
  const isKeyed = !Array.isArray(rows[0]);
  rows.forEach((row, at) => {
    const values = names.length > 0 ? names.map((name, column) => row[isKeyed ? name : column]) : Array.from(row);
    const isBlank =
      skipEmptyLines === 'greedy'
        ? values.join('').trim() === ''
        : names.length === 0 && values.length < 2 && String(values[0] ?? '') === '';
    if (skipEmptyLines && isBlank) return;
    const hasValues = Object.keys(row).length > 0;
    if (hasValues) text += lineOf(values);
    if (at < rows.length - 1 && (hasValues || !skipEmptyLines)) text += newline;
  });
  return text;
}

module.exports = { unparse };
