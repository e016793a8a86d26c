// `k6/data`.
'use strict';
const { inInit } = require('../vu.js');
const { isAsync } = require('../values.js');

// That of the script could write line breaks, which separate the elements.
const { stringify } = JSON;

/** @type {(value: any) => any} */
const frozen = (value) => {
  if (value !== null && typeof value === 'object') {
    Object.freeze(value);
    for (const key in value) frozen(value[key]);
  }
  return value;
};

const readOnly = () => {
  throw new TypeError('SharedArray is immutable');
};

/**
 * The number of a shared array. One VU builds it while the others wait.
 * @param {string} name
 * @param {() => unknown} make
 */
function shared(name, make) {
  let id;
  while ((id = host.shared(name)) < 0 && !host.beginBuilding()) host.sleep(0.02);
  if (id >= 0) return id;
  try {
    if ((id = host.shared(name)) >= 0) return id; // Another core has just finished it.
    const values = make();
    if (!Array.isArray(values)) throw new TypeError('the function of a SharedArray must return an array');
    return host.share(name, Array.from(values, (value) => stringify(value) ?? 'null'));
  } finally {
    host.endBuilding();
  }
}

/**
 * @param {number} id
 * @returns {any[]}
 */
function view(id) {
  const length = host.sharedLength(id);
  /** @param {string | symbol} key */
  const at = (key) => {
    const index = typeof key === 'string' && key !== '' ? Number(key) : NaN;
    return Number.isInteger(index) && index >= 0 && index < length ? index : -1;
  };
  /** @param {number} index */
  const element = (index) => frozen(host.element(id, index));
  return new Proxy([], {
    get(target, key) {
      if (key === 'length') return length;
      if (key === 'sort' && length > 0 && host.meets('SortedSharedArray')) return readOnly;
      const index = at(key);
      return index < 0 ? Reflect.get(target, key) : element(index);
    },
    has: (target, key) => at(key) >= 0 || key in target,
    ownKeys: () => [...Array(length).keys()].map(String).concat('length'),
    getOwnPropertyDescriptor(target, key) {
      if (key === 'length') return { value: target.length, writable: true, enumerable: false, configurable: false };
      const index = at(key);
      return index < 0 ? undefined : { value: element(index), writable: true, enumerable: true, configurable: true };
    },
    set: readOnly,
    defineProperty: readOnly,
    deleteProperty: readOnly,
  });
}

/**
 * @param {unknown} name
 * @param {() => unknown} make
 */
function SharedArray(name, make) {
  if (!new.target) throw new TypeError('SharedArray must be called with new');
  inInit('SharedArray');
  if (name === '') throw new Error('a SharedArray needs a name');
  if (typeof make !== 'function') {
    throw new TypeError('a SharedArray needs a function that returns its elements: new SharedArray(name, () => [...])');
  }
  if (isAsync(make)) throw new TypeError('the function of a SharedArray must be synchronous: await the data first');
  return view(shared(String(name), make));
}

/** @typedef {new (name: unknown, make: () => unknown) => any[]} Constructor */
module.exports = { SharedArray: /** @type {Constructor} */ (/** @type {unknown} */ (SharedArray)) };
