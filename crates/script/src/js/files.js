// Loads the files of this folder. Each is compiled once a realm, when it is first needed.
'use strict';

/** @typedef {{ exports?: any }} Module */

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

/** @param {string} path */
function run(path) {
  // Only whole files are kept: one can fail for lack of memory.
  const made = {};
  host.library(path)(made, (relative) => load(resolve(path, relative)), host);
  shared[path] = made;
}

/**
 * The exports of a file, which all VUs of the realm share.
 * @param {string} path
 * @returns {any}
 */
function load(path) {
  if (!(path in shared)) host.forAllVus(() => run(path));
  return shared[path].exports;
}

module.exports = { load };
