// Cookie jars.
'use strict';
const { strictlyInRun } = require('../../vu.js');
const { text } = require('../../values.js');

const OF_VU = Symbol('jar of the VU');

/**
 * @param {string} name
 * @param {string} value
 * @param {unknown} options
 */
function setCookieHeader(name, value, options) {
  const given = Object.entries(options ?? {}).map(([key, setting]) => [key.toLowerCase(), setting]);
  const { domain, path, expires, max_age, secure, http_only } = Object.fromEntries(given);
  // As Go writes values: without what a header cannot have, and in quotes if they have a space or a comma.
  // eslint-disable-next-line no-control-regex
  const clean = value.replace(/[\x00-\x1f\x7f";\\]/g, '');
  let cookie = /[ ,]/.test(clean) ? `${name}="${clean}"` : `${name}=${clean}`;
  if (domain) cookie += `; Domain=${domain}`;
  if (path) cookie += `; Path=${path}`;
  if (expires) {
    const date = new Date(expires);
    if (Number.isNaN(date.getTime())) {
      throw new Error(`invalid "expires" of a cookie: expected a date, found "${expires}"`);
    }
    cookie += `; Expires=${date.toUTCString()}`;
  }
  if (Math.trunc(max_age)) cookie += `; Max-Age=${Math.trunc(max_age)}`;
  if (secure) cookie += '; Secure';
  if (http_only) cookie += '; HttpOnly';
  return cookie;
}

class CookieJar {
  /** @param {unknown} [owner] */
  constructor(owner) {
    const cookies = owner === OF_VU ? undefined : host.newJar();
    /** @type {HostJar} What Rust reads of the parameter `jar`. */
    this.cookies;
    Object.defineProperty(this, 'cookies', { value: cookies });
  }

  /** @param {unknown} url */
  cookiesForURL(url) {
    /** @type {Map<string, string[]>} */
    const found = new Map();
    for (const [name, value] of host.cookies(this.cookies, text(url))) {
      found.set(name, [...(found.get(name) ?? []), value.replace(/^"(.*)"$/, '$1')]);
    }
    return Object.fromEntries(found);
  }

  /**
   * @param {unknown} url
   * @param {unknown} name
   * @param {unknown} value
   * @param {unknown} [options]
   */
  set(url, name, value, options) {
    return host.setCookie(this.cookies, text(url), setCookieHeader(text(name), text(value), options));
  }

  /** @param {unknown} url */
  clear(url) {
    host.clearCookies(this.cookies, text(url), undefined);
  }

  /**
   * @param {unknown} url
   * @param {unknown} name
   */
  delete(url, name) {
    if (text(name) === '') throw new Error('delete() needs the name of a cookie');
    host.clearCookies(this.cookies, text(url), text(name));
  }
}

function cookieJar() {
  strictlyInRun('the cookie jar of a VU');
  return new CookieJar(OF_VU);
}

module.exports = { CookieJar, cookieJar };
