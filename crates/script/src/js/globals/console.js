// `console`.
'use strict';

/** @param {unknown} value */
function shown(value) {
  if (typeof value === 'function') return '[object Function]';
  if (value === null || typeof value !== 'object' || value instanceof Error) return String(value);
  try {
    return JSON.stringify(value) ?? 'null';
  } catch {
    return String(value); // It contains itself.
  }
}

/** @type {(level: 0 | 1 | 2 | 3) => (...values: unknown[]) => void} */
const log = (level) => (...values) => host.log(level, values.map(shown).join(' '));

module.exports = { log: log(1), info: log(1), debug: log(0), warn: log(2), error: log(3), trace: log(0) };
