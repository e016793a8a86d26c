// The conditions of k6-testing, each with the words for its message.
'use strict';
const { isEqual } = require('./equal.js');

/**
 * @param {unknown} value
 * @param {string} matcher
 */
function itemsOf(value, matcher) {
  if (Array.isArray(value) || value instanceof Set) return [...value];
  throw new TypeError(`${matcher}() cannot search this value: expected an array or a set`);
}

/**
 * @param {any} value
 * @param {string} path Such as `users[0].name`.
 * @param {unknown} [expected]
 */
function hasProperty(value, path, expected) {
  if (typeof value !== 'object' || value === null) throw new TypeError('toHaveProperty() needs an object');
  const keys = path.match(/(?<=\[)[^\]]+|[^.[\]]+/g) ?? [];
  let found = value;
  for (const key of keys) {
    const isContainer = Number.isNaN(Number(key)) ? typeof found === 'object' && found !== null : Array.isArray(found);
    if (!isContainer || !Object.hasOwn(found, key)) return false;
    found = found[key];
  }
  return keys.length > 0 && (expected === undefined || isEqual(found, expected));
}

/**
 * @param {Function} work
 * @param {RegExp | string | Function} [expected]
 */
function throws(work, expected) {
  try {
    work();
    return false;
  } catch (error) {
    if (typeof expected === 'function') return error instanceof expected;
    const message = String(error instanceof Error ? error.message : error);
    return expected instanceof RegExp ? expected.test(message) : message.includes(expected ?? '');
  }
}

/** @type {Record<string, [words: string, holds: (value: any, ...expected: any[]) => boolean]>} */
const MATCHERS = {
  toBe: ['to be', Object.is],
  toEqual: ['to equal', isEqual],
  toStrictEqual: ['to equal', (value, other) => Array.isArray(value) === Array.isArray(other) && isEqual(value, other)],
  toBeTruthy: ['to be truthy', Boolean],
  toBeFalsy: ['to be falsy', (value) => !value],
  toBeNull: ['to be null', (value) => value === null],
  toBeUndefined: ['to be undefined', (value) => value === undefined],
  toBeDefined: ['to be defined', (value) => value !== undefined],
  toBeNaN: ['to be NaN', isNaN],
  toBeGreaterThan: ['to be greater than', (value, other) => value > other],
  toBeGreaterThanOrEqual: ['to be at least', (value, other) => value >= other],
  toBeLessThan: ['to be less than', (value, other) => value < other],
  toBeLessThanOrEqual: ['to be at most', (value, other) => value <= other],
  // Unlike in Jest, the tolerance is relative.
  toBeCloseTo: [
    'to be close to',
    (value, other, digits = 2) => Math.abs(value - other) < Math.max(Math.abs(value), Math.abs(other)) * 10 ** -digits,
  ],
  toBeInstanceOf: ['to be an instance of', (value, type) => value instanceof type],
  toContain: [
    'to contain',
    (value, part) => (typeof value === 'string' ? value.includes(part) : itemsOf(value, 'toContain').includes(part)),
  ],
  toContainEqual: [
    'to contain an item that equals',
    (value, item) => itemsOf(value, 'toContainEqual').some((one) => isEqual(one, item)),
  ],
  toHaveLength: ['to have the length', (value, length) => value.length === length],
  toHaveProperty: ['to have the property', hasProperty],
  toMatch: ['to match', (value, part) => (part instanceof RegExp ? part.test(value) : String(value).includes(part))],
  toThrow: ['to throw', throws],
};

module.exports = { MATCHERS };
