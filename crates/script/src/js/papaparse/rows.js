// From the fields of records to the rows that a script gets: headers, transforms, and types.
'use strict';
const { withoutMark } = require('./dialect.js');

const EXTRA = '__parsed_extra';
const NUMBER = /^-?(\d+(\.\d*)?|\.\d+)(e[-+]?\d+)?$/i;
const TIMESTAMP = /^\d{4}-[01]\d-[0-3]\dT[0-2]\d:[0-5]\d(:[0-5]\d(\.\d+)?)?(Z|[+-][0-2]\d:[0-5]\d)$/;
/** @type {Map<unknown, boolean | null>} */
const WORDS = new Map([['true', true], ['TRUE', true], ['false', false], ['FALSE', false], ['', null]]);

/**
 * The value that a text stands for. Numbers that would lose digits stay text.
 * @param {any} value
 * @returns {any}
 */
function typed(value) {
  if (WORDS.has(value)) return WORDS.get(value);
  if (NUMBER.test(String(value).trim()) && Math.abs(Number(value)) <= Number.MAX_SAFE_INTEGER) return Number(value);
  return TIMESTAMP.test(value) ? new Date(value) : value;
}

class Rows {
  /** @type {string[] | null} */
  names = null;
  /**
   * Original names of headers that occurred more than once, by their new names.
   * @type {Record<string, string> | null}
   */
  renamed = null;
  /** @type {Map<string | number, boolean>} */
  typedColumns = new Map();
  count = 0;

  /** @param {import('./parse.js').Config} config */
  constructor(config) {
    this.config = config;
  }

  /** @param {string[]} fields */
  setHeader(fields) {
    const { transformHeader } = this.config;
    const given = fields
      .map(withoutMark)
      .map((name, at) => (typeof transformHeader === 'function' ? transformHeader(name, at) : name));
    const taken = new Set(given);
    /** @type {Map<string, number>} */
    const suffixes = new Map();
    this.names = given.map((name) => {
      let suffix = suffixes.get(name) ?? 0;
      while (suffix > 0 && taken.has(`${name}_${suffix}`)) suffix++;
      suffixes.set(name, suffix + 1);
      if (suffix === 0) return name;
      taken.add(`${name}_${suffix}`);
      (this.renamed ??= {})[`${name}_${suffix}`] = name;
      return `${name}_${suffix}`;
    });
  }

  /**
   * @param {string} text
   * @param {string | number} column
   * @returns {any}
   */
  cell(text, column) {
    const { transform, dynamicTyping } = this.config;
    const value = typeof transform === 'function' ? transform(text, column) : text;
    if (!dynamicTyping) return value;
    if (!this.typedColumns.has(column)) {
      const wanted =
        typeof dynamicTyping === 'function' ? dynamicTyping(column) : dynamicTyping === true || dynamicTyping[column];
      this.typedColumns.set(column, wanted === true);
    }
    return this.typedColumns.get(column) ? typed(value) : value;
  }

  /**
   * @param {string[]} fields
   * @param {object[]} errors Gets an error if the row and the header differ in length.
   * @returns {any}
   */
  make(fields, errors) {
    const { names } = this;
    if (!names) return fields.map((text, at) => this.cell(text, at));
    /** @type {Record<string, any>} */
    const row = {};
    fields.forEach((text, at) => {
      if (at < names.length) row[names[at]] = this.cell(text, names[at]);
      else (row[EXTRA] ??= []).push(this.cell(text, EXTRA));
    });
    if (fields.length !== names.length) {
      const [code, amount] = fields.length < names.length ? ['TooFewFields', 'few'] : ['TooManyFields', 'many'];
      const message = `Too ${amount} fields: expected ${names.length} fields but parsed ${fields.length}`;
      errors.push({ type: 'FieldMismatch', code, message, row: this.count });
    }
    this.count++;
    return row;
  }
}

module.exports = { Rows };
