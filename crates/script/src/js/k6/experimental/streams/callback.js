// Reads the callbacks of sources, sinks, and strategies.
'use strict';

/**
 * @param {any} owner
 * @param {string} name
 * @returns {Function | undefined}
 */
function callback(owner, name) {
  const value = owner[name];
  if (value !== undefined && typeof value !== 'function') throw new TypeError(`\`${name}\` must be a function`);
  return value;
}

module.exports = { callback };
