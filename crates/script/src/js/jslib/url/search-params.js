// URLSearchParams of the WHATWG URL standard.
'use strict';
const { decode, encode } = require('../../percent.js');

/** @typedef {[name: string, value: string]} Pair */

/** @param {string} text */
const decoded = (text) => decode(text.replaceAll('+', ' '));
/** @param {string} text */
const encoded = (text) => encode(text, /[^\w*. -]/gu).replaceAll(' ', '+');

/**
 * @param {string} query
 * @returns {Pair[]}
 */
function parse(query) {
  const parts = query.replace(/^\?/, '').split('&');
  return parts.filter(Boolean).map((part) => {
    const [name, ...value] = part.split('=');
    return [decoded(name), decoded(value.join('='))];
  });
}

/**
 * @param {any} init
 * @returns {Pair[]}
 */
function pairsOf(init) {
  if (Object(init) !== init) return parse(String(init));
  return Array.from(typeof init[Symbol.iterator] === 'function' ? init : Object.entries(init), (entry) => {
    const pair = Object(entry) === entry ? [...entry] : [];
    if (pair.length !== 2) throw new TypeError('each entry of URLSearchParams must have a name and a value');
    return [String(pair[0]), String(pair[1])];
  });
}

/**
 * @param {unknown[]} given
 * @param {number} count
 */
function texts(given, count) {
  if (given.length < count) throw new TypeError(`expected ${count} arguments, found ${given.length}`);
  return given.slice(0, count).map(String);
}

/**
 * Binds parameters to a URL, which `write` updates. Returns the function that takes a new query from the URL.
 * @type {(params: URLSearchParams, write: (query: string) => void) => (query: string) => void}
 */
let bind;

class URLSearchParams {
  #pairs;
  /** @type {((query: string) => void) | undefined} */
  #write;

  static {
    bind = (params, write) => {
      params.#write = write;
      return (query) => void (params.#pairs = parse(query));
    };
  }

  /** @param {unknown} [init] A query, pairs, or an object. */
  constructor(init = '') {
    this.#pairs = pairsOf(init);
  }

  #changed() {
    this.#write?.(this.toString());
  }

  /**
   * Sees changes that are made while it runs.
   * @template T
   * @param {(pair: Pair) => T} pick
   */
  *#walk(pick) {
    for (let at = 0; at < this.#pairs.length; at++) yield pick(this.#pairs[at]);
  }

  get size() {
    return this.#pairs.length;
  }

  /** @param {unknown[]} given The name and the value. */
  append(...given) {
    const [name, value] = texts(given, 2);
    this.#pairs.push([name, value]);
    this.#changed();
  }

  /** @param {unknown[]} given The name and the value. */
  set(...given) {
    const [name, value] = texts(given, 2);
    const first = this.#pairs.findIndex(([known]) => known === name);
    this.#pairs = this.#pairs.filter(([known]) => known !== name);
    this.#pairs.splice(first < 0 ? Infinity : first, 0, [name, value]);
    this.#changed();
  }

  /** @param {unknown[]} given The name. */
  delete(...given) {
    const [name] = texts(given, 1);
    this.#pairs = this.#pairs.filter(([known]) => known !== name);
    this.#changed();
  }

  /** @param {unknown[]} given The name. */
  getAll(...given) {
    const [name] = texts(given, 1);
    return this.#pairs.filter(([known]) => known === name).map(([, value]) => value);
  }

  /** @param {unknown[]} given The name. */
  get(...given) {
    return this.getAll(...given).at(0) ?? null;
  }

  /** @param {unknown[]} given The name. */
  has(...given) {
    return this.getAll(...given).length > 0;
  }

  sort() {
    this.#pairs.sort(([a], [b]) => Number(a > b) - Number(a < b));
    this.#changed();
  }

  /**
   * @param {(value: string, name: string, params: URLSearchParams) => void} work
   * @param {unknown} [self]
   */
  forEach(work, self) {
    for (const [name, value] of this) work.call(self, value, name, this);
  }

  keys() {
    return this.#walk(([name]) => name);
  }

  values() {
    return this.#walk(([, value]) => value);
  }

  entries() {
    return this.#walk((pair) => [...pair]);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  toString() {
    return this.#pairs.map(([name, value]) => `${encoded(name)}=${encoded(value)}`).join('&');
  }

  get [Symbol.toStringTag]() {
    return 'URLSearchParams';
  }
}

module.exports = { URLSearchParams, bind };
