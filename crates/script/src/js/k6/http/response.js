// The members of responses. As in k6 they are own properties, but each is computed when it is first read.
'use strict';
const { load } = require('../../files.js');
const { text } = require('../../values.js');

const { fields, json, jsonOfText, prototype } = host.response;
/** Marks a response whose body the script has replaced. */
const REPLACED = Symbol('replaced');

/** @type {(...times: number[]) => object} */
const timings = (duration, blocked, connecting, tls_handshaking, sending, waiting, receiving) =>
  ({ duration, blocked, looking_up: 0, connecting, tls_handshaking, sending, waiting, receiving });
// QuickJS forgets the layout of an object with its last instance, and would rebuild it key by key each time.
const layouts = Object.entries(timings()).map((_, at, all) => Object.fromEntries(all.slice(0, at + 1)));

/** Each response gets the properties of this one. Rust sets `status`. */
const model = Object.create(prototype);

/**
 * @param {string} name
 * @param {(this: any) => unknown} get
 */
function member(name, get) {
  Object.defineProperty(model, name, {
    enumerable: true,
    configurable: true,
    get,
    set(value) {
      Object.defineProperty(this, name, { value, writable: true });
      if (name === 'body') Object.defineProperty(this, REPLACED, { value: true });
    },
  });
}

/**
 * A getter for a value that is made once, because scripts read it in loops or change it.
 * @param {(response: any) => unknown} make
 */
function kept(make) {
  const key = Symbol();
  Object.defineProperty(model, key, { writable: true });
  return /** @this {any} */ function () {
    return this[key] ?? keep(this, key, make(this));
  };
}

/** @type {(response: object, key: symbol, value: unknown) => unknown} The script may have frozen the response. */
const keep = (response, key, value) => (Reflect.set(response, key, value), value);

/** @param {string} name */
const field = (name) =>
  member(name, function () {
    return fields[name](this);
  });

['remote_ip', 'remote_port', 'url'].forEach(field);
model.status = 0;
['status_text', 'proto'].forEach(field);
['headers', 'cookies', 'body'].forEach((name) => member(name, kept(fields[name])));
member('timings', function () {
  return host.response.timings(this, timings);
});
['tls_version', 'tls_cipher_suite', 'ocsp', 'error', 'error_code'].forEach(field);
member('request', kept(fields.request));

/** @type {(response: any, path?: string) => unknown} */
const parse = (response, path) =>
  response[REPLACED] ? jsonOfText(host.text(response.body), path) : json(response, path);
const parsed = kept(parse);
/** @type {Record<string, (this: any, argument?: unknown) => unknown>} */
const methods = {
  json(path) {
    const isWhole = (path === undefined || path === null) && !(arguments.length > 0 && host.meets('EmptyJsonPath'));
    return isWhole ? parsed.call(this) : parse(this, text(path));
  },
};
for (const name of ['clickLink', 'html', 'submitForm']) {
  methods[name] = function (...given) {
    return load('k6/html/response.js')[name](this, ...given);
  };
}
for (const name of Object.keys(methods).sort()) {
  const method = methods[name];
  // They also work on a copy, such as `{ ...response }`.
  member(name, function () {
    return method.bind(this);
  });
}

// `build/model.c` looks for it here.
if (!(Symbol.species in prototype)) Object.defineProperty(prototype, Symbol.species, { value: model });

module.exports = { layouts };
