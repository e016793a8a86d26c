// `k6/http`.
'use strict';
const { inRun } = require('../../vu.js');
const { promised } = require('../../loop.js');
const { text } = require('../../values.js');
const { bodyOf, file } = require('./body.js');
const { CookieJar, cookieJar } = require('./jar.js');
require('./response.js');

const { fetch } = host;

/** A URL with the name under which its requests are counted. */
class NamedUrl {
  /**
   * @param {string} name
   * @param {string} url
   */
  constructor(name, url) {
    this.name = name;
    this.url = url;
    this.clean_url = url.replace(
      /^([^/]*\/\/)[^/@]*@/,
      (all, scheme) => scheme + (/\/\/.*:/.test(all) ? '****:****@' : '****@'),
    );
  }
}

/**
 * @param {unknown} texts
 * @param {unknown[]} values
 */
function url(texts, ...values) {
  if (!Array.isArray(texts)) return new NamedUrl(String(texts), String(texts));
  return new NamedUrl(texts.join('${}'), texts.reduce((all, part, at) => all + text(values[at - 1]) + part));
}

/**
 * A request as Rust reads it.
 * @param {unknown} method
 * @param {any} target
 * @param {unknown} [body]
 * @param {unknown} [params]
 * @returns {HostRequest}
 */
function prepared(method, target, body, params) {
  // What `setup()` returns is a copy without its class.
  const named = target !== null && typeof target === 'object' && 'url' in target ? target : undefined;
  const url = named ? named.url : target;
  const lacksUrl = typeof url !== 'string' && host.meets('InvalidUrl');
  const { content, type, mistake } = bodyOf(body);
  return [text(method) || 'GET', String(url), content, params, { type, name: named?.name, mistake, lacksUrl }];
}

/** @typedef {(url: unknown, body?: unknown, params?: unknown) => any} Verb */

/** @type {(method: unknown, url: unknown, body?: unknown, params?: unknown) => any} */
const request = (method, target, body, params) => fetch(...prepared(method, target, body, params));

/** @type {(method: string) => Verb} Most requests need no preparation. */
const verb = (method) => (target, body, params) =>
  typeof target === 'string' && (body === undefined || typeof body === 'string')
    ? fetch(method, target, body, params)
    : request(method, target, body, params);

/** @type {(method: string) => (url: unknown, params?: unknown) => any} */
const verbWithoutBody = (method) => (target, params) =>
  typeof target === 'string'
    ? fetch(method, target, undefined, params)
    : request(method, target, undefined, params);

/** @type {(method: unknown, url: unknown, body?: unknown, params?: unknown) => Promise<any>} */
function asyncRequest(method, target, body, params) {
  inRun('making a request');
  return promised((id) => host.startFetch(id, prepared(method, target, body, params)));
}

/** @param {any} one */
function batched(one) {
  if (Array.isArray(one)) return prepared(one[0], one[1], one[2], one[3]);
  if (one === null || typeof one !== 'object' || 'clean_url' in one) return prepared('GET', one);
  const method = String(one.method || 'GET').toUpperCase();
  return prepared(method, one.url, method === 'GET' || method === 'HEAD' ? undefined : one.body, one.params);
}

/**
 * @param {any} requests
 * @returns {any}
 */
function batch(requests) {
  if (requests === null || typeof requests !== 'object') {
    throw new TypeError('http.batch() needs an array or an object');
  }
  const keys = Object.keys(requests);
  const responses = host.batch(keys.map((key) => batched(requests[key])));
  if (Array.isArray(requests)) return responses;
  return Object.fromEntries(keys.map((key, at) => [key, responses[at]]).filter(([, response]) => response));
}

/** @param {any[]} statuses */
function expectedStatuses(...statuses) {
  const ranges = statuses.map((status) => (typeof status === 'number' ? [status, status] : [status?.min, status?.max]));
  if (ranges.length === 0 || !ranges.flat().every(Number.isInteger)) {
    throw new TypeError('expectedStatuses() needs whole numbers, or { min, max }');
  }
  return Object.defineProperty({}, 'ranges', { value: ranges, enumerable: !host.followsK6 });
}

/** @param {any} [callback] */
function setResponseCallback(callback) {
  if (callback === undefined && (arguments.length === 0 || !host.meets('EmptyParameter'))) callback = null;
  if (callback !== null && !Array.isArray(callback?.ranges)) {
    throw new TypeError('setResponseCallback() needs what http.expectedStatuses() returns, or null');
  }
  host.expect(callback?.ranges ?? []);
}

const OCSP_STATUSES = ['good', 'revoked', 'server_failed', 'unknown'];
const OCSP_REASONS = [
  'unspecified', 'key_compromise', 'ca_compromise', 'affiliation_changed', 'superseded', 'cessation_of_operation',
  'certificate_hold', 'remove_from_crl', 'privilege_withdrawn', 'aa_compromise',
];
/** @type {(prefix: string, values: string[]) => Record<string, string>} */
const constants = (prefix, values) => Object.fromEntries(values.map((value) => [prefix + value.toUpperCase(), value]));

module.exports = {
  TLS_1_0: 'tls1.0',
  TLS_1_1: 'tls1.1',
  TLS_1_2: 'tls1.2',
  TLS_1_3: 'tls1.3',
  ...constants('OCSP_STATUS_', OCSP_STATUSES),
  ...constants('OCSP_REASON_', OCSP_REASONS),
  url,
  CookieJar,
  cookieJar,
  file,
  get: verbWithoutBody('GET'),
  head: verbWithoutBody('HEAD'),
  post: verb('POST'),
  put: verb('PUT'),
  patch: verb('PATCH'),
  del: verb('DELETE'),
  options: verb('OPTIONS'),
  request,
  asyncRequest,
  batch,
  setResponseCallback,
  expectedStatuses,
};
