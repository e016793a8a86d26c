// The library `url`: URL and URLSearchParams of the WHATWG URL standard.
'use strict';
const { encode } = require('../percent.js');
const { format, hostOf, isSpecial, parse } = require('./url/record.js');
const { URLSearchParams, bind } = require('./url/search-params.js');

/** @typedef {import('./url/record.js').UrlRecord} UrlRecord */

const UNSAFE_IN_USER = /[^\w!$%&'()*+,.~-]/gu;

/**
 * @param {unknown} text
 * @param {UrlRecord} [base]
 */
function valid(text, base) {
  const record = parse(String(text), base);
  if (!record) throw new TypeError(`Invalid URL: ${text}`);
  return record;
}

/**
 * The value of a setter, without the tabs and line breaks that a URL ignores.
 * @param {unknown} value
 */
const oneLine = (value) => String(value).replace(/[\t\n\r]/g, '');

/**
 * @param {string} sign
 * @param {unknown} value With or without the sign.
 * @param {RegExp} unsafe
 */
function signed(sign, value, unsafe) {
  const text = oneLine(value);
  return String(value) && sign + encode(text.startsWith(sign) ? text.slice(1) : text, unsafe);
}

class URL {
  #record;
  /** @type {URLSearchParams | undefined} */
  #params;
  /** @type {((query: string) => void) | undefined} */
  #updateParams;

  /**
   * @param {unknown} text
   * @param {unknown} [base]
   */
  constructor(text, base) {
    this.#record = valid(text, base === undefined ? undefined : valid(base));
  }

  /**
   * A change that would make the URL invalid has no effect.
   * @param {Partial<UrlRecord>} parts
   */
  #change(parts) {
    this.#record = parse(format({ ...this.#record, ...parts })) ?? this.#record;
  }

  get #isOpaque() {
    return this.#record.hostname === undefined && !this.#record.pathname.startsWith('/');
  }

  /** Only a server has credentials and a port. */
  get #hasServer() {
    return this.hostname !== '' && this.protocol !== 'file:';
  }

  /**
   * @param {unknown} value
   * @param {boolean} withPort
   */
  #setHost(value, withPort) {
    const [authority] = oneLine(value).split(isSpecial(this.protocol) ? /[/?#\\]/ : /[/?#]/);
    const [, hostname, digits] = /^(\[.*\]|[^:]*)(?::(\d*))?/.exec(authority) ?? [];
    const needsName = authority !== '' || (isSpecial(this.protocol) && this.protocol !== 'file:');
    if (this.#isOpaque || hostname.includes('@') || (hostname === '' && needsName)) return;
    this.#change({ hostname });
    if (withPort && digits && parse(`${this.protocol}//${hostname}`)) this.port = digits;
  }

  get href() {
    return format(this.#record);
  }

  set href(value) {
    this.#record = valid(value);
    this.#updateParams?.(this.search);
  }

  get origin() {
    return isSpecial(this.protocol) && this.#hasServer ? `${this.protocol}//${this.host}` : 'null';
  }

  get protocol() {
    return this.#record.protocol;
  }

  set protocol(value) {
    const protocol = `${oneLine(value).split(':')[0].toLowerCase()}:`;
    const isValid = /^[a-z][a-z\d+.-]*:$/.test(protocol) && isSpecial(protocol) === isSpecial(this.protocol);
    if (isValid && (this.hostname !== '' || !isSpecial(protocol))) this.#change({ protocol });
  }

  get username() {
    return this.#record.username;
  }

  set username(value) {
    if (this.#hasServer) this.#record.username = encode(String(value), UNSAFE_IN_USER);
  }

  get password() {
    return this.#record.password;
  }

  set password(value) {
    if (this.#hasServer) this.#record.password = encode(String(value), UNSAFE_IN_USER);
  }

  get host() {
    return hostOf(this.#record);
  }

  set host(value) {
    this.#setHost(value, true);
  }

  get hostname() {
    return this.#record.hostname ?? '';
  }

  set hostname(value) {
    this.#setHost(value, false);
  }

  get port() {
    return this.#record.port;
  }

  set port(value) {
    const [port] = /^\d*/.exec(oneLine(value)) ?? [];
    if (this.#hasServer && (port || String(value) === '')) this.#change({ port });
  }

  get pathname() {
    return this.#record.pathname;
  }

  set pathname(value) {
    if (this.#isOpaque) return;
    const path = encode(oneLine(value), /[^!-~]|[?#]/gu);
    const isRooted = path === '' || (isSpecial(this.protocol) ? /^[/\\]/ : /^\//).test(path);
    this.#change({ pathname: isRooted ? path : `/${path}` });
  }

  get search() {
    return this.#record.query === '?' ? '' : this.#record.query;
  }

  set search(value) {
    this.#record.query = signed('?', value, isSpecial(this.protocol) ? /[^!-~]|["#<>']/gu : /[^!-~]|["#<>]/gu);
    this.#updateParams?.(this.search);
  }

  get searchParams() {
    if (!this.#params) {
      this.#params = new URLSearchParams(this.search);
      this.#updateParams = bind(this.#params, (query) => (this.#record.query = query && `?${query}`));
    }
    return this.#params;
  }

  get hash() {
    return this.#record.fragment === '#' ? '' : this.#record.fragment;
  }

  set hash(value) {
    this.#record.fragment = signed('#', value, /[^!-~]|["<>`]/gu);
  }

  toString() {
    return this.href;
  }

  toJSON() {
    return this.href;
  }

  get [Symbol.toStringTag]() {
    return 'URL';
  }
}

module.exports = { URL, URLSearchParams };
