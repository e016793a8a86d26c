// Converts the parameters and the results of `k6/x/sql`.
'use strict';
const { isBytes } = require('../../../values.js');
const { ByteSlice } = require('../bytes.js');

/** @typedef {{ text?: string, hex?: string, bytea?: string, time?: string, number?: string }} Tagged See `driver_types.rs`. */

/** The text of a value such as a UUID or JSON. As a parameter, it is text again. */
class TextBytes extends ByteSlice {}

/** @param {string} text */
const bytesOfText = (text) => new TextBytes(host.bytes(text));

/** @param {string} digits */
function bytesOfHex(digits) {
  const bytes = new ByteSlice(digits.length / 2);
  for (let index = 0; index < bytes.length; index++) bytes[index] = parseInt(digits.slice(2 * index, 2 * index + 2), 16);
  return bytes;
}

/** @param {string} text Either format of PostgreSQL's `bytea_output`. */
function bytesOfBytea(text) {
  if (text.startsWith('\\x')) return bytesOfHex(text.slice(2));
  const parts = text.match(/\\\\|\\[0-7]{3}|./gs) ?? [];
  return new ByteSlice(parts.map((part) => (part.length === 4 ? parseInt(part.slice(1), 8) : part.charCodeAt(0))));
}

const TIME = /^(\d{4}-\d\d-\d\d)? ?(?:(\d\d:\d\d:\d\d)(\.\d+)?)?(?:([+-]\d\d)(:\d\d)?)?$/;

/**
 * Writes a date or a time as Go does in JSON. A value such as `infinity` stays as it is.
 * @param {string} text
 */
function rfc3339(text) {
  const match = TIME.exec(text);
  if (!match) return text;
  if (text.startsWith('0000-00-00')) return '0001-01-01T00:00:00Z';

  const [, date = '0000-01-01', time = '00:00:00', fraction = '', hours = '+00', minutes = ':00'] = match;
  const zone = hours + minutes === '+00:00' ? 'Z' : hours + minutes;
  return `${date}T${time}${fraction.replace(/\.?0*$/, '')}${zone}`;
}

/**
 * @param {Tagged} value
 * @param {boolean} parsesTime
 */
function untagged({ text, hex, bytea, time, number }, parsesTime) {
  if (text !== undefined) return bytesOfText(text);
  if (hex !== undefined) return bytesOfHex(hex);
  if (bytea !== undefined) return bytesOfBytea(bytea);
  if (time !== undefined) return parsesTime ? rfc3339(time) : bytesOfText(time);
  return Number(number);
}

/** @type {(key: string, value: unknown, context?: { source: string }) => unknown} What a number would round stays text. */
function exact(_, value, context) {
  if (typeof value !== 'number' || !context) return value;
  const digits = (/** @type {string} */ text) => text.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '');
  return digits(context.source) === digits(String(value)) ? value : context.source;
}

/**
 * Parses the response to a query. In k6's dialect, its rows have the types of Go's drivers.
 * @param {string} json
 * @param {boolean} parsesTime
 * @returns {{ rows: Record<string, unknown>[], count: number, last_id: number | null }}
 */
function parseResult(json, parsesTime) {
  const result = JSON.parse(json, /[\d.]{16}/.test(json) ? exact : undefined);
  if (result.has_driver_bytes) host.meets('SqlBytes');
  if (!host.followsK6) return result;

  for (const row of result.rows) {
    for (const [name, value] of Object.entries(row)) {
      if (typeof value === 'object' && value !== null) row[name] = untagged(value, parsesTime);
    }
  }
  return result;
}

/**
 * Bytes that are plain text are sent as a string, which a server accepts for a column of any type.
 * @param {ArrayBuffer | ArrayBufferView} bytes
 */
function boundBytes(bytes) {
  const text = host.text(bytes);
  const binaryMarks = bytes instanceof TextBytes ? /\ufffd/ : /[\0\\\ufffd]/;
  return binaryMarks.test(text) ? new Uint8Array(host.bytes(bytes)) : text;
}

/**
 * @param {unknown} value
 * @param {boolean} isMysql
 */
function bound(value, isMysql) {
  if (isMysql && value instanceof Date) return value.toISOString().replace('T', ' ').slice(0, -1);
  if (isBytes(value)) return boundBytes(value);
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError('NaN and Infinity cannot be bound; pass them as text');
  return typeof value === 'bigint' ? String(value) : value;
}

/**
 * Returns the keys of a step that bind these values.
 * @param {unknown[]} values
 * @param {boolean} isMysql
 */
function parameterKeys(values, isMysql) {
  if (values.length === 0) return {};
  const params = values.map((value) => bound(value, isMysql));
  if (!params.some(isBytes)) return { params };

  return {
    params: params.map((value) => (isBytes(value) ? null : value)),
    binary_params: params.map((value) => (value instanceof Uint8Array ? Array.from(value) : null)),
  };
}

module.exports = { parseResult, parameterKeys };
