// Sends the calls of `k6/browser` to the driver, which is in `crates/load/protocol-browser/src/browser/driver`.
'use strict';
const { my, inRun } = require('../../vu.js');
const { promised } = require('../../loop.js');

/**
 * An object of the driver, and the way from it to a locator or a device. Without an object: the browser.
 * @typedef {{ owner?: number, object?: number, path?: [name: string, values: unknown[]][] }} Place
 */

/** Marks what JSON does not have. */
const TAG = '__hyperscale';
const PLACE = Symbol('place');
/** The browser has its own limits. This one is for calls without any, in a page that hangs. */
const TIMEOUT_MS = 600_000;
/** @type {Record<string, [kind: 0 | 1 | 2 | 3, isTime: boolean]>} The others are trends of times. */
const METRICS = {
  browser_data_received: [0, false],
  browser_data_sent: [0, false],
  browser_http_req_failed: [2, false],
  browser_web_vital_cls: [3, false],
};

/** An object that is in the browser. */
class Remote {
  /** @param {Place} place */
  constructor(place) {
    Object.defineProperty(this, PLACE, { value: place });
  }
}

/** @type {Record<string, typeof Remote>} By the names of the driver. */
const classes = {};
/** @type {(remote: any) => Place} */
const placeOf = (remote) => remote[PLACE];
/** @type {(object: object, change: (value: any) => unknown) => object} */
const mapped = (object, change) => Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]));

/** @type {(value: any) => unknown} */
function encode(value) {
  if (value === undefined) return { [TAG]: 'undefined' };
  if (typeof value === 'function') return { [TAG]: 'function', source: String(value) };
  if (typeof value !== 'object' || value === null || typeof value.toJSON === 'function') return value;
  if (value instanceof Remote) return { [TAG]: 'place', path: [], ...placeOf(value) };
  if (value instanceof RegExp) return { [TAG]: 'regexp', source: value.source, flags: value.flags };
  if (value instanceof ArrayBuffer) return { [TAG]: 'bytes', text: host.b64encode(value, 'std') };
  return Array.isArray(value) ? value.map(encode) : mapped(value, encode);
}

/** @type {(owner: number, value: any) => any} */
function decode(owner, value) {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => decode(owner, item));
  if (value[TAG] === undefined) return mapped(value, (item) => decode(owner, item));
  if (value[TAG] === 'number') return Number(value.text);
  if (value[TAG] === 'bytes') return host.b64decode(value.text, 'std', false);
  return new classes[value[TAG]]({ owner, object: value.object });
}

/** @type {(name: string, value: number, tags: Record<string, string>) => void} */
function record(name, value, tags) {
  const [kind, isTime] = METRICS[name] ?? [3, true];
  host.record(host.metric(name, kind, isTime), isTime ? value * 1e3 : value, tags);
}

/** @type {(answer: HostAnswer) => any} */
function bodyOf({ error, body }) {
  // A page with the status of an error counts as a failure, but has a body if it was loaded.
  if (typeof body !== 'string' || body === '') throw new Error(error);
  return JSON.parse(body);
}

/** @type {() => number} As in k6, a browser that does not start ends the test. */
function begin() {
  const answer = host.call({ protocol: 'browser', keys: { begin: true }, timeout: TIMEOUT_MS });
  if (answer.error) host.abort(`test aborted: ${answer.error}`);
  return bodyOf(answer);
}

/**
 * Calls that run beside the script are made by helpers, so the VU's own session first tells whose they are.
 * @param {Place} place
 * @param {string} name
 * @param {any[]} values
 * @param {string} [subject] With one, the call counts as a request.
 */
function prepare({ owner, object, path = [] }, name, values, subject) {
  inRun('k6/browser');
  const { group } = my();
  const known = owner ?? begin();
  const title = subject === undefined ? undefined : `${name} ${subject}`;
  const operation = { object, path, name, values: values.map(encode), title };
  const timeout = TIMEOUT_MS + (Number(values.at(-1)?.timeout) || 0);
  return {
    call: { protocol: 'browser', keys: { call: title && name, to: subject || undefined, owner: known, operation }, timeout },
    /** @param {HostAnswer} answer */
    result(answer) {
      const { value, samples, events, warnings } = bodyOf(answer);
      for (const warning of warnings) host.warn(warning);
      const { browser } = my();
      for (const [metric, amount, tags] of samples) {
        browser?.taggers.forEach((tag) => tag(tags));
        record(metric, amount, { group, ...tags });
      }
      browser?.dispatch(decode(known, events));
      return decode(known, value);
    },
  };
}

/** @type {(...all: Parameters<typeof prepare>) => Promise<any>} */
async function ask(...all) {
  const { call, result } = prepare(...all);
  const answer = promised((id) => host.start(id, call));
  my().browser?.poll();
  return result(await answer);
}

/** @type {(...all: Parameters<typeof prepare>) => any} For what k6 answers without a promise. */
function now(...all) {
  const { call, result } = prepare(...all);
  return result(host.call(call));
}

/**
 * Gives an object methods.
 * @param {object} object
 * @param {string} names With spaces between them.
 * @param {(self: any, name: string, values: any[]) => unknown} work
 */
function define(object, names, work) {
  for (const name of names.split(/\s+/)) {
    /** @type {(this: unknown, ...values: unknown[]) => unknown} */
    const value = function (...values) {
      return work(this, name, values);
    };
    Object.defineProperty(object, name, { value, writable: true, configurable: true });
  }
}

/** @type {(kind: string) => (self: unknown, name: string) => never} */
const refuse = (kind) => (_, name) => {
  throw new Error(`${kind}.${name}() of k6/browser is not supported`);
};

module.exports = { Remote, classes, placeOf, encode, ask, now, define, refuse };
