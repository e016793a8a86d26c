// What `setup()` and `handleSummary()` return, as k6 reads it.
'use strict';
const { isBytes } = require('./values.js');

/** k6 writes the cookies of a response with the names of Go. */
const COOKIE_FIELDS = {
  Name: 'name', Value: 'value', Domain: 'domain', Path: 'path',
  HTTPOnly: 'http_only', Secure: 'secure', MaxAge: 'max_age', Expires: 'expires',
};
const COOKIE_KEYS = Object.values(COOKIE_FIELDS).join();

/**
 * @this {any}
 * @param {string} key
 * @param {any} value
 */
function replacer(key, value) {
  if (value === undefined) return null;
  if (typeof value === 'string' && this[key] instanceof Date) return value.replace(/\.?0*Z$/, 'Z');
  if (value === null || typeof value !== 'object') return value;
  if (value instanceof Uint8Array) return host.b64encode(value, 'std');
  if (value instanceof Map || value instanceof Set) return [...value];
  if (isBytes(value) || !('http_only' in value) || Object.keys(value).join() !== COOKIE_KEYS) return value;
  return { ...value, ...Object.fromEntries(Object.entries(COOKIE_FIELDS).map(([name, own]) => [name, value[own]])) };
}

/**
 * A file of the summary: its text, or its bytes in base64 as a list of one.
 * @param {unknown} content
 */
function file(content) {
  if (isBytes(content)) return [host.b64encode(content, 'std')];
  return typeof content === 'string' ? content : JSON.stringify(content);
}

module.exports = {
  /** @param {unknown} result */
  setup: (result) => (result === undefined ? undefined : JSON.stringify(result, replacer)),
  /** @param {unknown} result */
  handleSummary(result) {
    if (result === null || typeof result !== 'object' || Array.isArray(result)) return JSON.stringify(result ?? undefined);
    return JSON.stringify(Object.fromEntries(Object.entries(result).map(([name, content]) => [name, file(content)])));
  },
};
