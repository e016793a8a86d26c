// The random numbers of one `Faker`.
'use strict';

const DIGITS = '0123456789';
const LOWER = 'abcdefghijklmnopqrstuvwxyz';
const UPPER = LOWER.toUpperCase();
/** Similar seeds give unrelated numbers after this many steps. */
const WARM_UP_STEPS = 16;

/** @typedef {Record<string, (random: Random, ...values: any[]) => unknown>} Generators The methods of a category. */

/** The generator SFC32. */
class Random {
  #state;

  /** @param {number} seed 0 stands for a random seed. */
  constructor(seed) {
    this.#state = seed ? Uint32Array.of(0, seed, Math.floor(seed / 2 ** 32), 1) : new Uint32Array(host.randomBytes(16));
    for (let step = 0; step < WARM_UP_STEPS; step++) this.#next();
  }

  #next() {
    const state = this.#state;
    const result = (state[0] + state[1] + state[3]++) >>> 0;
    state[0] = state[1] ^ (state[1] >>> 9);
    state[1] = state[2] + (state[2] << 3);
    state[2] = ((state[2] << 21) | (state[2] >>> 11)) + result;
    return result;
  }

  /** A number from 0 to below 1. */
  fraction() {
    return ((this.#next() >>> 11) * 2 ** 32 + this.#next()) / 2 ** 53;
  }

  /** @type {(min: number, max: number) => number} */
  float(min, max) {
    const [low, high] = [Number(min), Number(max)];
    if (!Number.isFinite(low + high) || low > high) throw new RangeError(`expected a minimum and a maximum, found ${min} and ${max}`);
    return low + this.fraction() * (high - low);
  }

  /** @type {(min: number, max: number) => number} Both limits are included, and may be in either order. */
  integer(min, max) {
    const [first, second] = [Number(min), Number(max)];
    if (!Number.isInteger(first) || !Number.isInteger(second)) throw new TypeError(`expected two integers, found ${min} and ${max}`);
    return Math.min(first, second) + Math.floor(this.fraction() * (Math.abs(second - first) + 1));
  }

  /** @type {<T>(items: ArrayLike<T>) => T} */
  pick(items) {
    if (!items?.length) throw new TypeError('expected an array with at least one element');
    return items[this.integer(0, items.length - 1)];
  }

  /** @type {<T>(items: Iterable<T>) => T[]} */
  shuffled(items) {
    const all = [...items];
    for (let last = all.length - 1; last > 0; last--) {
      const other = this.integer(0, last);
      [all[last], all[other]] = [all[other], all[last]];
    }
    return all;
  }

  /** @type {(alphabet: string, count: number) => string} */
  characters(alphabet, count) {
    return repeated(count, () => this.pick(alphabet)).join('');
  }

  /** @param {number} count */
  digits(count) {
    return this.characters(DIGITS, count);
  }

  /** @param {number} count */
  hex(count) {
    return this.characters(`${DIGITS}abcdef`, count);
  }

  /** @param {string} dictionary */
  word(dictionary) {
    return host.fakeWord(dictionary, this.fraction());
  }
}

/** @type {<T>(count: number, make: () => T) => T[]} */
function repeated(count, make) {
  const length = Number(count);
  if (!Number.isInteger(length) || length < 0) throw new TypeError(`expected a count, found ${count}`);
  return Array.from({ length }, make);
}

module.exports = { Random, repeated, DIGITS, LOWER, UPPER };
