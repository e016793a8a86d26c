// `console`.
'use strict';

/**
 * As JSON, with marks for functions, and for objects within themselves.
 * @param {object} root
 */
function withMarks(root) {
  /** @type {unknown[]} */
  const above = [];
  return JSON.stringify(root, function (_, value) {
    above.length = above.indexOf(this) + 1;
    if (typeof value === 'function') return '[object Function]';
    if (typeof value === 'bigint') return String(value);
    if (above.includes(value)) return '[Circular]';
    if (Object(value) === value) above.push(value);
    return value;
  });
}

/** @param {unknown} value */
function shown(value) {
  if (typeof value === 'function') return '[object Function]';
  if (value === null || typeof value !== 'object' || value instanceof Error) return String(value);
  if (value instanceof ArrayBuffer) {
    return `ArrayBuffer { [Uint8Contents]: <${host.hexEncode(value).replace(/..\B/g, '$& ')}>, byteLength: ${value.byteLength} }`;
  }
  for (const write of [JSON.stringify, withMarks]) {
    try {
      return write(value) ?? 'null';
    } catch {
      continue; // It contains itself, or a getter throws.
    }
  }
  return String(value);
}

/** @type {(level: 0 | 1 | 2 | 3) => (...values: unknown[]) => void} */
const log = (level) => (...values) => host.log(level, values.map(shown).join(' '));

module.exports = { log: log(1), info: log(1), debug: log(0), warn: log(2), error: log(3), trace: log(0) };
