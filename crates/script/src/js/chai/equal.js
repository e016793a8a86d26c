// Deep equality.
'use strict';
const { isObject, typeOf, symbolsOf } = require('./values.js');

const BY_IDENTITY = new Set(['function', 'Promise', 'Symbol', 'WeakMap', 'WeakSet']);
const SEQUENCE = /^(Arguments|Generator|(Int|Uint|Float)\d+(Clamped)?Array|Array)$/;

/**
 * The parts that decide whether two objects of a built-in type are equal; null for other objects.
 * @param {any} value
 * @param {string} type
 * @returns {ArrayLike<any> | null}
 */
function partsOf(value, type) {
  if (SEQUENCE.test(type)) return type === 'Generator' ? [...value] : value;
  switch (type) {
    case 'Boolean':
    case 'Date':
    case 'Number':
    case 'String':
      return [value.valueOf()];
    case 'RegExp':
      return [String(value)];
    case 'Error':
      return [value.name, value.message, value.code];
    case 'ArrayBuffer':
      return new Uint8Array(value);
    case 'DataView':
      return new Uint8Array(value.buffer);
    case 'Map':
    case 'Set':
      return [...value.entries()].sort();
    default:
      return null;
  }
}

/**
 * Enumerable keys, inherited ones too.
 * @param {any} value
 * @returns {PropertyKey[]}
 */
function allKeys(value) {
  /** @type {PropertyKey[]} */
  const keys = symbolsOf(value);
  for (const key in value) keys.push(key);
  return keys;
}

/**
 * @param {any} left
 * @param {any} right
 * @param {{ comparator?: (a: any, b: any) => boolean | null }} [options] A boolean of the comparator is final.
 * @returns {boolean}
 */
function deepEqual(left, right, options) {
  // A pair that comes up again is part of a cycle, or was equal: a difference ends the comparison.
  /** @type {Map<object, Set<object>>} */
  const begun = new Map();

  /** @type {(a: ArrayLike<any>, b: ArrayLike<any>) => boolean} */
  const sameLists = (a, b) => {
    if (a.length !== b.length) return false;
    for (let at = 0; at < a.length; at++) if (!same(a[at], b[at])) return false;
    return true;
  };

  /** @type {(a: any, b: any) => boolean} */
  const same = (a, b) => {
    const verdict = options?.comparator?.(a, b);
    if (typeof verdict === 'boolean') return verdict;
    if (Object.is(a, b)) return true;
    if (!isObject(a) || !isObject(b)) return false;
    const type = typeOf(a);
    if (type !== typeOf(b) || BY_IDENTITY.has(type)) return false;
    const partners = begun.get(a) ?? new Set();
    if (partners.has(b)) return true;
    begun.set(a, partners.add(b));

    const parts = partsOf(a, type);
    if (parts) return sameLists(parts, partsOf(b, type) ?? []);
    const [keys, others] = [allKeys(a), new Set(allKeys(b))];
    if (keys.length !== others.size) return false;
    if (keys.length > 0) return keys.every((key) => others.has(key) && same(a[key], b[key]));
    const [items, otherItems] = [a, b].map((value) => (Symbol.iterator in value ? [...value] : []));
    return sameLists(items.sort(), otherItems.sort());
  };

  return same(left, right);
}

module.exports = { deepEqual };
