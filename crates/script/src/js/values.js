// How k6 reads the arguments of scripts.
'use strict';

const AsyncFunction = (async () => {}).constructor;

/** @param {Function} work */
const isAsync = (work) => work.constructor === AsyncFunction;

/**
 * @param {unknown} value
 * @returns {value is ArrayBuffer | ArrayBufferView}
 */
const isBytes = (value) => value instanceof ArrayBuffer || ArrayBuffer.isView(value);

/**
 * An argument that k6 takes as a string: `null` and `undefined` are empty.
 * @param {unknown} value
 */
const text = (value) => (value === null || value === undefined ? '' : String(value));

/**
 * An argument that must be a string or bytes.
 * @param {unknown} value
 * @param {string} what
 */
function data(value, what) {
  if (typeof value === 'string' || isBytes(value)) return value;
  if (['number', 'boolean', 'bigint'].includes(typeof value) && !host.meets('NumberAsData')) return String(value);
  const found = value === null ? 'null' : Array.isArray(value) ? 'an array' : typeof value;
  throw new TypeError(`${what} needs a string or an ArrayBuffer, found ${found}`);
}

/**
 * A duration: a number of milliseconds, or text such as `1m30s`.
 * @param {unknown} time
 * @param {string} what
 */
function milliseconds(time, what) {
  const read = typeof time === 'number' ? time : host.milliseconds(String(time));
  if (read === undefined) throw new Error(`invalid ${what} ${JSON.stringify(time)}`);
  return read;
}

/** @type {Set<string>} */
const warnings = new Set();
const WARNINGS_MAX = 100;

/**
 * Warns once a realm.
 * @param {string} warning
 */
function warnOnce(warning) {
  if (warnings.has(warning) || warnings.size >= WARNINGS_MAX) return;
  warnings.add(warning);
  host.warn(warning);
}

/**
 * Warns of the keys of an object that are not applied.
 * @param {object} given
 * @param {string[]} known
 * @param {string} what
 */
function warnOfOthers(given, known, what) {
  for (const name of Object.keys(given)) {
    if (!known.includes(name)) warnOnce(`the ${what} \`${name}\` has no effect here`);
  }
}

module.exports = { AsyncFunction, isAsync, isBytes, text, data, milliseconds, warnOnce, warnOfOthers };
