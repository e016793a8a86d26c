// What `setup()` and `handleSummary()` return, as k6 reads it.
'use strict';
const { isBytes } = require('./values.js');

/** k6 writes the cookies of a response, and files, with the names of Go. */
const COOKIE_FIELDS = {
  Name: 'name', Value: 'value', Domain: 'domain', Path: 'path',
  HTTPOnly: 'http_only', Secure: 'secure', MaxAge: 'max_age', Expires: 'expires',
};
const FILE_FIELDS = { Data: 'data', Filename: 'filename', ContentType: 'content_type' };

/**
 * An object with the names of Go, if it has exactly these fields.
 * @param {any} value
 * @param {Record<string, string>} fields
 */
function renamed(value, fields) {
  if (Object.keys(value).join() !== Object.values(fields).join()) return value;
  const others = Object.fromEntries(Object.entries(fields).map(([name, own]) => [name, value[own]]));
  return host.meets('SetupFields') ? others : { ...value, ...others };
}

/**
 * @this {any}
 * @param {string} key
 * @param {any} value
 */
function replacer(key, value) {
  if (value === undefined) return null;
  if (typeof value === 'number' && !Number.isFinite(value) && host.meets('SetupNumber')) {
    throw new TypeError(`its result contains ${value}, which JSON does not have`);
  }
  if (typeof value === 'string' && this[key] instanceof Date) return value.replace(/\.?0*Z$/, 'Z');
  if (value === null || typeof value !== 'object') return value;
  if (value instanceof Uint8Array) return host.b64encode(value, 'std');
  if (value instanceof Map || value instanceof Set) return [...value];
  if ('http_only' in value) return renamed(value, COOKIE_FIELDS);
  return value.constructor?.name === 'FileData' ? renamed(value, FILE_FIELDS) : value;
}

/**
 * A file of the summary: its text, or its bytes in base64 as a list of one.
 * @param {unknown} content
 */
function file(content) {
  if (isBytes(content)) return [host.b64encode(content, 'std')];
  if (typeof content === 'string') return content;
  if (host.meets('SummaryFile')) throw new TypeError('the content of a file must be a string or an ArrayBuffer');
  return JSON.stringify(content);
}

module.exports = {
  /** @param {unknown} result */
  setup: (result) => (result === undefined ? undefined : JSON.stringify(result, replacer)),
  /** @param {unknown} result */
  handleSummary(result) {
    if (result === null || result === undefined) return undefined;
    if (typeof result !== 'object' || Array.isArray(result)) return JSON.stringify(result);
    return JSON.stringify(Object.fromEntries(Object.entries(result).map(([name, content]) => [name, file(content)])));
  },
};
