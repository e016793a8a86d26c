// Loads the files of this folder. Each is compiled once a realm, when it is first needed.
'use strict';

/** @typedef {{ exports?: any }} Module */

/** @type {Record<string, ReturnType<typeof host.library>>} */
const compiled = Object.create(null);
/** @type {Record<string, Module>} */
const shared = Object.assign(Object.create(null), { 'files.js': module });

/**
 * @param {string} from
 * @param {string} relative
 */
function resolve(from, relative) {
  const parts = from.split('/').slice(0, -1);
  for (const part of relative.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '.') parts.push(part);
  }
  return parts.join('/');
}

/**
 * @param {string} path
 * @param {Module} made
 * @param {(path: string) => any} find
 */
function run(path, made, find) {
  (compiled[path] ??= host.library(path))(made, (relative) => find(resolve(path, relative)), host);
  return made;
}

/**
 * The exports of a file that all VUs of the realm share.
 * @param {string} path
 * @returns {any}
 */
function load(path) {
  if (!(path in shared)) {
    // A VU can pause or end within a file, so only whole files are kept, and the first one counts.
    const made = run(path, {}, load);
    shared[path] ??= made;
  }
  return shared[path].exports;
}

/**
 * A new instance of a library and all its files.
 * @param {string} entry
 * @returns {any}
 */
function fresh(entry) {
  /** @type {Record<string, Module>} */
  const own = {};
  /** @type {(path: string) => any} */
  const find = (path) => (own[path] ?? run(path, (own[path] = {}), find)).exports;
  return find(entry);
}

module.exports = { load, fresh };
