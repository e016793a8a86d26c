// Finds out whether a script has changed objects that the VUs of a realm share.
'use strict';
const { ownKeys, getOwnPropertyDescriptor, getPrototypeOf, isExtensible } = Reflect;
const { is } = Object;

/** @typedef {{ object: object, state: unknown[] }} Snapshot */

/**
 * All that a script can change of an object. It uses no methods, because the script may have replaced them.
 * @param {object} object
 */
function stateOf(object) {
  /** @type {unknown[]} */
  const state = [getPrototypeOf(object), isExtensible(object)];
  const keys = ownKeys(object);
  for (let at = 0; at < keys.length; at++) {
    const { value, get, writable } = /** @type {PropertyDescriptor} */ (getOwnPropertyDescriptor(object, keys[at]));
    state[state.length] = keys[at];
    state[state.length] = get ?? value;
    state[state.length] = writable;
  }
  return state;
}

/**
 * Remembers these objects, the objects and classes in them, and their prototypes.
 * @param {unknown[]} roots
 * @returns {() => boolean} Whether one of them has changed since.
 */
function watch(roots) {
  /** @type {Set<object>} */
  const seen = new Set();
  /** @type {(value: any, depth: number) => void} */
  const add = (value, depth) => {
    if (Object(value) !== value || seen.has(value)) return;
    if (depth > 1 && typeof value === 'function' && !value.prototype) return; // Methods hold no state.
    seen.add(value);
    add(getPrototypeOf(value), depth);
    if (typeof value === 'function') add(value.prototype, 2);
    if (depth < 2) for (const key of ownKeys(value)) add(getOwnPropertyDescriptor(value, key)?.value, depth + 1);
  };
  roots.forEach((root) => add(root, 0));
  /** @type {Snapshot[]} */
  const snapshots = [...seen].map((object) => ({ object, state: stateOf(object) }));
  return () => {
    for (let at = 0; at < snapshots.length; at++) {
      const { object, state } = snapshots[at];
      const now = stateOf(object);
      if (now.length !== state.length) return true;
      for (let part = 0; part < now.length; part++) if (!is(now[part], state[part])) return true;
    }
    return false;
  };
}

module.exports = { watch };
