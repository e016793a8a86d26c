// Reads CSV as in RFC 4180 from a file. As in k6, stray quotes and records of unequal length are errors.
'use strict';

const LINE_FEED = 10;
const CHUNK_BYTES = 4096;

class CsvReader {
  #cursor;
  #delimiter;
  /** @type {string[]} Decoded lines that are still to read, the next one last. */
  #lines = [];
  #lineNumber = 0;
  /** @type {number | undefined} */
  #fieldCount;

  /**
   * @param {import('./file.js').Cursor} cursor
   * @param {string} delimiter
   */
  constructor(cursor, delimiter) {
    this.#cursor = cursor;
    this.#delimiter = delimiter;
  }

  /** After the end of the file, it continues where a script has moved the cursor to. */
  #nextLine() {
    if (this.#lines.length === 0) {
      const { bytes, at } = this.#cursor;
      if (at === bytes.length) return undefined;
      this.#cursor.at = bytes.indexOf(LINE_FEED, at + CHUNK_BYTES) + 1 || bytes.length;
      this.#lines = host.text(bytes.subarray(at, this.#cursor.at)).split('\n').reverse();
      if (this.#lines[0] === '') this.#lines.shift();
    }
    this.#lineNumber++;
    const line = this.#lines.pop();
    return line?.endsWith('\r') ? line.slice(0, -1) : line;
  }

  /** @param {string} problem */
  #invalid(problem) {
    return new Error(`invalid CSV on line ${this.#lineNumber}: ${problem}`);
  }

  /**
   * A quoted field can span lines.
   * @param {string} start The text after the opening quote.
   * @returns {[field: string, rest: string]}
   */
  #quoted(start) {
    let [field, rest] = ['', start];
    for (;;) {
      const quote = rest.indexOf('"');
      if (quote < 0) {
        const line = this.#nextLine();
        if (line === undefined) throw this.#invalid('a quoted field does not end');
        [field, rest] = [`${field}${rest}\n`, line];
      } else if (rest[quote + 1] === '"') {
        [field, rest] = [field + rest.slice(0, quote + 1), rest.slice(quote + 2)];
      } else {
        return [field + rest.slice(0, quote), rest.slice(quote + 1)];
      }
    }
  }

  /**
   * @param {string} text
   * @returns {[field: string, rest: string]}
   */
  #bare(text) {
    const [field] = text.split(this.#delimiter, 1);
    if (field.includes('"')) throw this.#invalid('a field with a quote must be quoted');
    return [field, text.slice(field.length)];
  }

  /** @param {string} line */
  #fieldsOf(line) {
    if (!line.includes('"')) return line.split(this.#delimiter);
    const fields = [];
    for (let text = line; ; ) {
      const [field, rest] = text[0] === '"' ? this.#quoted(text.slice(1)) : this.#bare(text);
      fields.push(field);
      if (rest === '') return fields;
      if (rest[0] !== this.#delimiter) throw this.#invalid('expected a delimiter after a quoted field');
      text = rest.slice(1);
    }
  }

  /** Skips empty lines, and returns nothing at the end of the file. */
  read() {
    let line = this.#nextLine();
    while (line === '') line = this.#nextLine();
    if (line === undefined) return undefined;
    const fields = this.#fieldsOf(line);
    this.#fieldCount ??= fields.length;
    if (fields.length === this.#fieldCount) return fields;
    throw this.#invalid(`expected ${this.#fieldCount} fields, found ${fields.length}`);
  }
}

module.exports = { CsvReader };
