// Cookie jars.
'use strict';
const { strictlyInRun } = require('../../vu.js');
const { text } = require('../../values.js');

const OF_VU = Symbol('jar of the VU');
const RFC_1123 = /^[a-z]{3}, \d\d [a-z]{3} \d{4} \d\d?:\d\d:\d\d (?:[a-z]{3,5}|GMT[+-]\d+)$/i;

/**
 * The attributes of a `Set-Cookie` header.
 * @param {unknown} options
 */
function attributesOf(options) {
  const given = Object.entries(options ?? {}).map(([key, setting]) => [key.toLowerCase(), setting]);
  const { domain, path, expires, max_age, secure, http_only } = Object.fromEntries(given);
  let cookie = '';
  if (domain) cookie += `; Domain=${domain}`;
  if (path) cookie += `; Path=${path}`;
  if (expires) {
    const date = new Date(expires);
    if (Number.isNaN(date.getTime()) || (!RFC_1123.test(expires) && host.meets('CookieDate'))) {
      throw new Error(`invalid "expires" of a cookie: expected a date as from toUTCString(), found "${expires}"`);
    }
    cookie += `; Expires=${date.toUTCString()}`;
  }
  if (Math.trunc(max_age)) cookie += `; Max-Age=${Math.trunc(max_age)}`;
  if (secure) cookie += '; Secure';
  if (http_only) cookie += '; HttpOnly';
  return cookie;
}

/**
 * k6 only removes a cookie whose path is the folder of the URL.
 * @param {HostJar} jar
 * @param {string} url
 * @param {string} name
 */
function remove(jar, url, name) {
  host.setCookie(jar, url, name, '', '; Max-Age=0');
  const isLeft = host.cookies(jar, url).some(([known]) => known === name);
  if (isLeft && !host.meets('CookieRemoval')) host.removeCookie(jar, url, name);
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
      found.set(name, [...(found.get(name) ?? []), value]);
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
    return host.setCookie(this.cookies, text(url), text(name), text(value), attributesOf(options));
  }

  /** @param {unknown} url */
  clear(url) {
    for (const [name] of host.cookies(this.cookies, text(url))) remove(this.cookies, text(url), name);
  }

  /**
   * @param {unknown} url
   * @param {unknown} name
   */
  delete(url, name) {
    if (text(name) === '') throw new Error('delete() needs the name of a cookie');
    remove(this.cookies, text(url), text(name));
  }
}

function cookieJar() {
  strictlyInRun('the cookie jar of a VU');
  return new CookieJar(OF_VU);
}

module.exports = { CookieJar, cookieJar };
