// Finds out how a text separates its fields and lines, and reads its records.
'use strict';

const BYTE_ORDER_MARK = '\ufeff';
const [RECORD_SEP, UNIT_SEP] = ['\x1e', '\x1f'];
const BAD_DELIMITERS = ['\r', '\n', '"', BYTE_ORDER_MARK];
const USUAL_DELIMITERS = [',', '\t', '|', ';', RECORD_SEP, UNIT_SEP];
// Characters that are read at once, so that `step` needs no memory for all rows.
const WINDOW = 1 << 14;
// Characters and rows that a guess is based on.
const [SAMPLE_LENGTH, SAMPLE_ROWS] = [1 << 20, 10];

/** @type {(text: string) => string} */
const withoutMark = (text) => (text.startsWith(BYTE_ORDER_MARK) ? text.slice(1) : text);

/** @type {(delimiter: any) => string} */
const usableDelimiter = (delimiter) =>
  typeof delimiter === 'string' && !BAD_DELIMITERS.some((bad) => delimiter.includes(bad)) ? delimiter : ',';

/**
 * @param {string[]} fields
 * @param {boolean | 'greedy' | undefined} skipEmptyLines
 * @returns {boolean}
 */
const isSkipped = (fields, skipEmptyLines) =>
  skipEmptyLines === 'greedy'
    ? fields.every((field) => field.trim() === '')
    : !!skipEmptyLines && fields.length === 1 && fields[0] === '';

/**
 * @param {string} text
 * @param {CsvDialect} dialect
 * @returns {Generator<CsvRecord & { isLast: boolean }, void, void>}
 */
function* records(text, dialect) {
  for (let [start, length] = [0, WINDOW]; ; ) {
    const reachesEnd = start + length >= text.length;
    // Rust would turn half of a surrogate pair into three characters, and so shift all positions.
    const found = host.csv.read(text.slice(start, start + length).toWellFormed(), dialect);
    // The last record of a window may continue beyond it.
    if (!reachesEnd) found.pop();
    for (const record of found) {
      record.end += start;
      for (const problem of record.problems) problem[1] += start;
      yield Object.assign(record, { isLast: reachesEnd && record === found.at(-1) });
    }
    if (reachesEnd) return;
    [start, length] = found.length > 0 ? [found[found.length - 1].end, WINDOW] : [start, 2 * length];
  }
}

/**
 * The kind of the first line break outside of quotes. `\r\n` needs a majority over `\r`.
 * @param {string} text
 * @param {string} quote
 * @returns {string}
 */
function guessNewline(text, quote) {
  const pieces = text.slice(0, SAMPLE_LENGTH).split(quote);
  const outside = pieces.filter((_, at) => at % 2 === 0 || at === pieces.length - 1).join('');
  if (/[\r\n]/.exec(outside)?.[0] !== '\r') return '\n';
  const [pairs, returns] = [/\r\n/g, /\r/g].map((pattern) => outside.match(pattern)?.length ?? 0);
  return 2 * pairs > returns ? '\r\n' : '\r';
}

/**
 * Of the delimiters that give at least two fields per row, the one with the most even rows, and then
 * with the most fields.
 * The guess assumes standard quotes.
 * @param {string} text
 * @param {CsvDialect} dialect
 * @param {import('./parse.js').Config} config
 * @returns {string | undefined}
 */
function guessDelimiter(text, dialect, { delimitersToGuess, skipEmptyLines }) {
  /** @type {{ delimiter?: string, mean: number, jumps: number }} */
  let best = { mean: 0, jumps: Infinity };
  for (const delimiter of delimitersToGuess ?? USUAL_DELIMITERS) {
    const sample = [];
    for (const { fields } of records(text, {
      ...dialect,
      delimiter: usableDelimiter(delimiter),
      quote: '"',
      escape: '"',
    })) {
      if (sample.push(fields) === SAMPLE_ROWS) break;
    }
    const widths = sample.filter((fields) => !isSkipped(fields, skipEmptyLines)).map((fields) => fields.length);
    const mean = widths.reduce((sum, width) => sum + width, 0) / widths.length;
    const jumps = widths.slice(1).reduce((sum, width, at) => sum + Math.abs(width - widths[at]), 0);
    const isBetter = jumps < best.jumps || (jumps === best.jumps && mean > best.mean);
    if (mean > 1.99 && isBetter) best = { delimiter, mean, jumps };
  }
  return best.delimiter;
}

module.exports = {
  BYTE_ORDER_MARK,
  RECORD_SEP,
  UNIT_SEP,
  BAD_DELIMITERS,
  withoutMark,
  usableDelimiter,
  isSkipped,
  records,
  guessNewline,
  guessDelimiter,
};
