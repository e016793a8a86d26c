// `Papa.parse()` of a string: all at once, in chunks, or row by row.
'use strict';
const { withoutMark, usableDelimiter, isSkipped, records, guessNewline, guessDelimiter } = require('./dialect.js');
const { Rows } = require('./rows.js');

/**
 * @typedef {{ data: any, errors: object[], meta: Record<string, any> }} Results
 * @typedef {{ abort(): void, aborted(): boolean, pause(): void, paused(): boolean, resume(): void }} Handle
 * @typedef {object} Config
 * @property {string | ((text: string) => string)} [delimiter]
 * @property {string[]} [delimitersToGuess]
 * @property {string} [newline]
 * @property {string} [quoteChar]
 * @property {string} [escapeChar]
 * @property {string | boolean} [comments]
 * @property {boolean} [fastMode] Treats quotes as text.
 * @property {boolean} [header]
 * @property {(name: string, at: number) => string} [transformHeader]
 * @property {(text: string, column: string | number) => any} [transform]
 * @property {boolean | Record<string | number, boolean> | ((column: string | number) => boolean)} [dynamicTyping]
 * @property {boolean | 'greedy'} [skipEmptyLines]
 * @property {number} [skipFirstNLines]
 * @property {number} [preview]
 * @property {number | string} [chunkSize]
 * @property {boolean} [download]
 * @property {(text: string) => string | undefined} [beforeFirstChunk]
 * @property {(results: Results, handle: Handle) => void} [step]
 * @property {(results: Results, handle: Handle) => void} [chunk]
 * @property {(results?: Results) => void} [complete]
 */

/** @type {Record<string, string>} */
const QUOTE_PROBLEMS = {
  InvalidQuotes: 'Trailing quote on quoted field is malformed',
  MissingQuotes: 'Quoted field unterminated',
};

/**
 * @param {string} text
 * @param {Config} config
 * @returns {{ dialect: CsvDialect, errors: object[] }}
 */
function dialectOf(text, config) {
  const quote = config.quoteChar ?? '"';
  const newline = config.newline || guessNewline(text, quote || '"');
  const comment = config.comments === true ? '#' : config.comments;
  const dialect = {
    delimiter: ',',
    newline: ['\r', '\r\n'].includes(newline) ? newline : '\n',
    quote: config.fastMode || quote.length !== 1 ? '' : quote,
    escape: config.escapeChar ?? quote,
    comment: typeof comment === 'string' && usableDelimiter(comment) === comment ? comment : '',
  };
  const given = typeof config.delimiter === 'function' ? config.delimiter(text) : config.delimiter;
  const delimiter = given || guessDelimiter(text, dialect, config);
  dialect.delimiter = usableDelimiter(delimiter);
  if (dialect.delimiter === dialect.comment)
    throw new Error(`"${dialect.comment}" cannot be both the delimiter and the start of comments`);
  const undetected = {
    type: 'Delimiter',
    code: 'UndetectableDelimiter',
    message: "Unable to auto-detect delimiting character; defaulted to ','",
  };
  return { dialect, errors: delimiter ? [] : [undetected] };
}

/**
 * The results of each row with `step`, of each chunk with `chunk`, or else of the whole text.
 * @param {string} text
 * @param {Config} config
 * @returns {Generator<Results, Results, void>} At its end, empty results with the final `meta`.
 */
function* portions(text, config) {
  const { dialect, errors: general } = dialectOf(text, config);
  const { step, header, preview } = config;
  const rows = new Rows(config);
  const chunkSize = (config.chunk && !step && Math.trunc(Number(config.chunkSize))) || Infinity;
  let [cursor, chunkEnd, truncated] = [0, Math.max(chunkSize, 1), false];
  let left = preview && preview > 0 ? preview + (header ? 1 : 0) : Infinity;
  /** @type {() => { data: any[], quotes: object[], widths: object[], records: number }} */
  const empty = () => ({ data: [], quotes: [], widths: [], records: 0 });
  let portion = empty();
  /** @type {() => Results} */
  const take = () => {
    const { data, quotes, widths } = portion;
    portion = empty();
    const meta = {
      delimiter: dialect.delimiter,
      linebreak: dialect.newline,
      aborted: false,
      truncated,
      cursor,
      renamedHeaders: rows.renamed,
    };
    return {
      data,
      errors: [...quotes, ...general.splice(0), ...widths],
      meta: header ? { ...meta, fields: rows.names ?? [] } : meta,
    };
  };

  for (const { fields, end, problems, isLast } of records(text, dialect)) {
    for (; end > chunkEnd; chunkEnd += Math.max(chunkSize, 1)) yield take();
    cursor = end;
    for (const [code, index] of problems)
      portion.quotes.push({ type: 'Quotes', code, message: QUOTE_PROBLEMS[code], row: portion.records, index });
    const isKept = !isSkipped(fields, config.skipEmptyLines);
    if (isKept && header && !rows.names) rows.setHeader(fields);
    else if (isKept) portion.data.push(rows.make(fields, portion.widths));
    // With `step`, a preview counts the rows that the script sees.
    if (isKept || !step) left--;
    truncated = left <= 0 && !isLast;
    if (!step) portion.records++;
    else {
      const results = take();
      if (results.data.length > 0) yield { ...results, data: results.data[0] };
    }
    if (truncated) break;
  }
  if (!step) yield take();
  return take();
}

/**
 * Gives portions to `step` or `chunk`, which can pause or abort.
 * @param {ReturnType<typeof portions>} all
 * @param {NonNullable<Config['step']>} callback
 * @param {Config} config
 * @returns {Results | undefined}
 */
function deliver(all, callback, config) {
  /** @type {'running' | 'paused' | 'aborted' | 'complete'} */
  let state = 'running';
  let isInCallback = false;
  /** @type {Results} */
  let latest;
  /** @type {Handle} */
  const handle = {
    aborted: () => state === 'aborted',
    paused: () => state === 'paused',
    pause() {
      if (state === 'running') state = 'paused';
    },
    resume() {
      if (state !== 'paused') return;
      state = 'running';
      if (!isInCallback) run();
    },
    abort() {
      if (state === 'aborted' || state === 'complete') return;
      state = 'aborted';
      latest.meta.aborted = true;
      config.complete?.(latest);
    },
  };
  /** @type {() => Results | undefined} */
  const run = () => {
    while (state === 'running') {
      const { done, value } = all.next();
      latest = value;
      if (done) {
        state = 'complete';
        config.complete?.(config.step && { data: [], errors: [], meta: {} });
        return config.step && latest;
      }
      isInCallback = true;
      callback(latest, handle);
      isInCallback = false;
    }
    return undefined;
  };
  return run();
}

/**
 * @param {string} input
 * @param {Config | null} [options]
 * @returns {Results | undefined}
 */
function parse(input, options) {
  const config = options ?? {};
  if (config.download) throw new Error('Papa.parse() cannot download: pass the text from open() or from a response');
  if (typeof input !== 'string') throw new TypeError('Papa.parse() needs a string, such as the result of open()');
  let text = withoutMark(input);
  if (config.skipFirstNLines && config.skipFirstNLines > 0) {
    const newline = config.newline || guessNewline(text, config.quoteChar || '"');
    text = text.split(newline).slice(config.skipFirstNLines).join(newline);
  }
  const all = portions(config.beforeFirstChunk?.(text) ?? text, config);
  const callback = config.step || config.chunk;
  if (callback) return deliver(all, callback, config);
  const results = all.next().value;
  config.complete?.(results);
  return results;
}

module.exports = { parse };
