// The part of Postman's sandbox that the scripts of this test use. Each test is recorded as a check.
import { check } from 'k6';
import { createHash, createHMAC } from 'k6/crypto';
import { b64decode, b64encode } from 'k6/encoding';
import http from 'k6/http';
import chai from 'https://jslib.k6.io/k6chaijs/4.5.0.1/index.js';

/**
 * @typedef {{ code: number, headers: string, body: string, time: number }} Received
 * @typedef {{ name: string, method: string, url: string, headers: Record<string, string>, body?: string }} Sent
 * @typedef {object} Input
 * @property {Record<string, unknown>} variables
 * @property {number} iteration
 * @property {Received | null} [response]
 * @property {Sent} [request]
 * @property {Record<string, string | null>} [cookies]
 */

/** @param {any[]} given The outcome, then its message and that of its opposite. */
chai.Assertion.prototype.assert = function (...given) {
  if (!chai.util.test(this, given)) throw new chai.AssertionError('assertion failed');
};

/** @type {(name: string, holds: (response: any, ...given: any[]) => boolean) => void} */
function addAssertion(name, holds) {
  /** @type {(this: any, ...given: any[]) => void} */
  function assertion(...given) {
    this.assert(holds(chai.util.flag(this, 'object'), ...given));
  }
  chai.Assertion[holds.length > 1 ? 'addMethod' : 'addProperty'](name, assertion);
}

/** @type {(response: any) => boolean} */
function isJson(response) {
  try {
    return response.json() !== undefined;
  } catch {
    return false;
  }
}

addAssertion('status', (it, status) => (typeof status === 'number' ? it.code : it.status) === status);
addAssertion('header', (it, name, value) => it.headers.has(name, value));
addAssertion('body', (it, text) => (text === undefined ? it.text() !== '' : it.text() === text));
addAssertion('json', isJson);
addAssertion('withBody', (it) => it.text() !== '');
addAssertion('error', (it) => it.code >= 400);
for (const [name, hundreds] of Object.entries({ success: 2, redirection: 3, clientError: 4, serverError: 5 })) {
  addAssertion(name, (it) => Math.floor(it.code / 100) === hundreds);
}
const STATUSES = { accepted: 202, badRequest: 400, unauthorized: 401, forbidden: 403, notFound: 404 };
for (const [name, code] of Object.entries(STATUSES)) {
  addAssertion(name, (it) => it.code === code);
}
/** @type {(this: any) => void} */
function isOk() {
  const subject = chai.util.flag(this, 'object');
  this.assert(subject?.isResponse ? subject.code === 200 : subject);
}
chai.Assertion.addProperty('ok', isOk);

/** @param {string[][]} pairs */
function headerList(pairs) {
  /** @param {string} name */
  const get = (name) => pairs.filter(([key]) => key.toLowerCase() === name.toLowerCase()).pop()?.[1];
  /** @type {(name: string, value?: string) => boolean} */
  const has = (name, value) => (value === undefined ? get(name) !== undefined : get(name) === value);
  return { get, has };
}

/** @param {Received} received */
function responseOf({ code, headers, body, time }) {
  const [first, ...lines] = headers.split(/\r?\n/);
  return {
    isResponse: true,
    code,
    status: first.split(' ').slice(2).join(' '),
    responseTime: Math.round(time),
    headers: headerList(lines.map((line) => line.split(/: ?(.*)/))),
    text: () => body,
    json: () => JSON.parse(body),
    get to() {
      return chai.expect(this).to;
    },
  };
}

/** @type {(text: string) => Uint8Array} */
const utf8 = (text) => Uint8Array.from(unescape(encodeURIComponent(text)), (it) => it.charCodeAt(0));
/** @type {(bytes: Uint8Array) => ArrayBuffer} */
const buffer = (bytes) => /** @type {ArrayBuffer} */ (bytes.slice().buffer);
/** @typedef {{ bytes: Uint8Array, toString: (encoding?: any) => string }} Words */
/** @type {(bytes: Uint8Array) => Words} */
const words = (bytes) => ({ bytes, toString: (encoding = enc.Hex) => encoding.stringify({ bytes }) });
/** @type {(value: string | Words) => ArrayBuffer} */
const bytesOf = (value) => buffer(typeof value === 'string' ? utf8(value) : value.bytes);
/** @type {Record<string, { stringify: (it: Words) => string, parse: (text: string) => Words }>} */
const enc = {
  Hex: {
    stringify: ({ bytes }) => Array.from(bytes, (it) => it.toString(16).padStart(2, '0')).join(''),
    parse: (text) => words(Uint8Array.from(text.match(/../g) ?? [], (it) => parseInt(it, 16))),
  },
  Base64: {
    stringify: ({ bytes }) => b64encode(buffer(bytes)),
    parse: (text) => words(new Uint8Array(b64decode(text.replace(/=+$/, ''), 'rawstd'))),
  },
  Utf8: {
    stringify: ({ bytes }) => decodeURIComponent(escape(String.fromCharCode(...bytes))),
    parse: (text) => words(utf8(text)),
  },
};
/** @type {Record<string, unknown>} */
const CryptoJS = { enc };
for (const algorithm of /** @type {const} */ (['md5', 'sha1', 'sha256', 'sha384', 'sha512'])) {
  /** @type {(hasher: any, message: string | Words) => Words} */
  const digest = (hasher, message) => {
    hasher.update(bytesOf(message));
    return enc.Hex.parse(hasher.digest('hex'));
  };
  /** @type {(message: string | Words) => Words} */
  const hash = (message) => digest(createHash(algorithm), message);
  /** @type {(message: string | Words, key: string | Words) => Words} */
  const hmac = (message, key) => digest(createHMAC(algorithm, /** @type {any} */ (bytesOf(key))), message);
  Object.assign(CryptoJS, { [algorithm.toUpperCase()]: hash, [`Hmac${algorithm.toUpperCase()}`]: hmac });
}

/** @type {Record<string, () => string | number>} */
const DYNAMIC = {
  $guid: () => crypto.randomUUID(),
  $randomUUID: () => crypto.randomUUID(),
  $timestamp: () => Math.round(Date.now() / 1000),
  $isoTimestamp: () => new Date().toISOString(),
  $randomInt: () => Math.floor(Math.random() * 1001),
};

/** @param {Record<string, unknown>} values A variable without a value holds its own `{{name}}`. */
function scopeOf(values) {
  /** @param {string} name */
  const get = (name) => (values[name] === `{{${name}}}` ? undefined : values[name]);
  /** @type {(whole: string, name: string) => string} */
  const inserted = (whole, name) => String(DYNAMIC[name]?.() ?? get(name) ?? whole);
  return {
    get,
    has: (/** @type {string} */ name) => get(name) !== undefined,
    set: (/** @type {string} */ name, /** @type {unknown} */ value) => void (values[name] = value ?? null),
    unset: (/** @type {string} */ name) => void (values[name] = `{{${name}}}`),
    replaceIn: (/** @type {unknown} */ text) => String(text).replace(/\{\{([^{}]+)\}\}/g, inserted),
  };
}

/** @type {(sent: Sent, added: Record<string, unknown>) => object} */
function requestOf({ name, method, url, headers, body }, added) {
  const [, path, query] = /^(?:\w+:\/\/)?[^/?]*([^?]*)\??(.*)/s.exec(url) ?? [];
  /** @param {{ key: string, value: unknown }} header */
  const add = ({ key, value }) => void (added[key] = value);
  return {
    name,
    method,
    url: {
      toString: () => url,
      getPath: () => path || '/',
      getQueryString: () => query,
      getPathWithQuery: () => (path || '/') + (query && `?${query}`),
    },
    headers: { ...headerList(Object.entries(headers)), add, upsert: add },
    body: { raw: body, toString: () => body ?? '' },
  };
}

/** @param {any} given A URL, or a request as Postman describes it. */
function send(given) {
  if (typeof given === 'string') given = { url: given };
  const { url, method = 'GET', header, headers = header, body } = given;
  /** @type {(all: any) => Record<string, string>} */
  const fields = (all) => {
    if (typeof all === 'string') return Object.fromEntries([all.split(/: ?(.*)/)]);
    if (!Array.isArray(all)) return all;
    return Object.fromEntries(all.filter((it) => !it.disabled).map((it) => [it.key, it.value]));
  };
  const all = { ...fields(headers ?? {}) };
  const type = body?.mode === 'raw' && (body.options?.raw?.language === 'json' ? 'application/json' : 'text/plain');
  const own = { 'content-type': type, 'cache-control': 'no-cache', 'accept-encoding': 'gzip, deflate, br' };
  for (const [name, value] of Object.entries(own)) {
    if (value && !headerList(Object.entries(all)).has(name)) all[name] = value;
  }
  const raw = typeof body?.raw === 'object' ? JSON.stringify(body.raw) : body?.raw;
  const content = body?.mode === 'urlencoded' ? fields(body.urlencoded) : raw;
  const got = http.request(method, String(url), content, { headers: all });
  if (got.status === 0) return [new Error(got.error)];
  const lines = Object.entries(got.headers).map(([key, value]) => `${key}: ${value}`);
  const head = [`HTTP/1.1 ${got.status_text}`, ...lines].join('\n');
  const time = got.timings.duration;
  return [null, responseOf({ code: got.status, headers: head, body: String(got.body ?? ''), time })];
}

/** @type {(name: string, work: () => void) => void} */
function test(name, work) {
  let passed = true;
  try {
    work();
  } catch {
    passed = false;
  }
  check(null, { [name]: () => passed });
}

/**
 * Runs scripts in turn. Returns the variables, and the headers that they add.
 * @type {(input: Input, ...scripts: (() => void)[]) => object}
 */
export function run({ variables, iteration, response: received, request, cookies }, ...scripts) {
  /** @type {[Record<string, unknown>, (() => void)[]]} */
  const [headers, later] = [{}, []];
  const scope = scopeOf(variables);
  const response = received ? responseOf(received) : undefined;
  /** @type {(name: string, value: any) => void} */
  const setText = (name, value) => scope.set(name, value || value === false ? value.toString() : value);
  /** @param {string} name */
  const cookie = (name) => cookies?.[name] ?? undefined;
  // After the response, the request has the values of its variables.
  /** @type {(key: string, value: unknown) => unknown} */
  const resolved = (_, value) => (typeof value === 'string' && received !== undefined ? scope.replaceIn(value) : value);
  const pm = {
    ...Object.fromEntries(['variables', 'environment', 'globals', 'collectionVariables'].map((it) => [it, scope])),
    expect: chai.expect,
    test: Object.assign(test, { skip() {} }),
    response,
    request: request && requestOf(JSON.parse(JSON.stringify(request), resolved), headers),
    info: { iteration, requestName: request?.name },
    cookies: { get: cookie, has: (/** @type {string} */ name) => cookie(name) !== undefined },
    /** @type {(given: unknown, done?: Function) => void} */
    sendRequest: (given, done) => void later.push(() => (done ?? (() => {}))(...send(given))),
  };
  const postman = { getResponseHeader: response?.headers.get };
  for (const kind of ['EnvironmentVariable', 'GlobalVariable']) {
    Object.assign(postman, { [`get${kind}`]: scope.get, [`set${kind}`]: setText, [`clear${kind}`]: scope.unset });
  }
  for (const script of scripts) {
    const [tests, values] = [{}, Object.fromEntries(Object.keys(variables).map((it) => [it, scope.get(it)]))];
    Object.assign(globalThis, {
      pm,
      postman,
      tests,
      CryptoJS,
      environment: values,
      globals: values,
      responseBody: received?.body,
      responseCode: response && { code: response.code, name: response.status },
      responseTime: response?.responseTime,
      btoa: (/** @type {unknown} */ text) => b64encode(buffer(Uint8Array.from(String(text), (it) => it.charCodeAt(0)))),
      atob: (/** @type {string} */ text) =>
        String.fromCharCode(...enc.Base64.parse(text.replace(/-/g, '+').replace(/_/g, '/')).bytes),
    });
    test('script runs to its end', () => {
      script();
      while (later.length > 0) later.shift()?.();
    });
    for (const [name, passed] of Object.entries(tests)) check(null, { [name]: () => Boolean(passed) });
  }
  // Postman resolves the variables within a value when it sends it.
  for (const all of [variables, headers]) {
    for (const name in all) if (typeof all[name] === 'string') all[name] = scope.replaceIn(all[name]);
  }
  return { variables, headers };
}
