// The library `k6-utils`.
'use strict';
const k6 = require('../k6/index.js');
const stages = require('./utils/stages.js');

/** @param {number} count */
const below = (count) => Math.floor(Math.random() * count);

/**
 * Includes both ends.
 * @param {number} least
 * @param {number} most
 */
const randomIntBetween = (least, most) => Math.floor(Math.random() * (1 + (most - least)) + least);

/**
 * @template T
 * @param {ArrayLike<T>} items
 */
const randomItem = (items) => items[below(items.length)];

/** @param {number} length */
function randomString(length, charset = 'abcdefghijklmnopqrstuvwxyz') {
  let text = '';
  for (let left = length; left > 0; left--) text += randomItem(charset);
  return text;
}

/** @param {number} digits At most 13, which a random number has enough bits for. */
const randomHex = (digits) => below(16 ** digits).toString(16).padStart(digits, '0');

/** Follows `randomSeed()` unless it is secure. */
function uuidv4(isSecure = false) {
  const hex = isSecure ? host.random(16) : randomHex(8) + randomHex(12) + randomHex(12);
  const variant = '89ab'[parseInt(hex[16], 16) & 3];
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20)}`;
}

/**
 * Returns null if there is no match.
 * @param {string} content
 * @param {string} left
 * @param {string} right
 */
function findBetween(content, left, right, findsAll = false) {
  const found = [];
  for (let start = content.indexOf(left); start >= 0; ) {
    const end = content.indexOf(right, start + left.length);
    if (end < 0) break;
    const inner = content.slice(start + left.length, end);
    if (!findsAll) return inner;
    found.push(inner);
    start = content.indexOf(left, end + right.length);
  }
  return found.length > 0 ? found : null;
}

/**
 * Like `check()` of `k6`, but the value and the conditions can be promises. Then the result is one, too.
 * @param {unknown} value
 * @param {Record<string, unknown>} conditions
 * @param {HostTags} [tags]
 * @returns {boolean | Promise<boolean>}
 */
function check(value, conditions, tags) {
  if (value instanceof Promise) return value.then((settled) => check(settled, conditions, tags));
  const results = Object.entries(conditions).map(([name, condition]) => {
    const record = (/** @type {unknown} */ passed) => k6.check(null, { [name]: Boolean(passed) }, tags);
    const result = typeof condition === 'function' ? condition(value) : condition;
    return result instanceof Promise ? result.then(record) : record(result);
  });
  if (!results.some((result) => result instanceof Promise)) return results.every(Boolean);
  return Promise.all(results).then((settled) => settled.every(Boolean));
}

module.exports = { ...stages, check, findBetween, randomIntBetween, randomItem, randomString, uuidv4 };
