// The methods for locales, where QuickJS differs from k6. Neither knows any locale.
'use strict';

/** @param {string} text */
const plain = (text) => text.normalize('NFD').toLowerCase();
/** @param {string} text Signs come before digits and letters. */
const letters = (text) => plain(text).replace(/\p{M}/gu, '').replace(/[^\p{L}\p{N}]/gu, '\0$&');
/** @param {string} text */
const swapped = (text) => text.replace(/\p{L}/gu, (c) => (c === c.toLowerCase() ? c.toUpperCase() : c.toLowerCase()));
/** @type {(a: string, b: string) => number} */
const order = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

/** @param {number} number */
const two = (number) => String(number).padStart(2, '0');
/** @param {Date} date */
const day = (date) =>
  `${two(date.getMonth() + 1)}/${two(date.getDate())}/${String(date.getFullYear()).padStart(4, '0')}`;
/** @param {Date} date */
const time = (date) => `${two(date.getHours())}:${two(date.getMinutes())}:${two(date.getSeconds())}`;

/** @type {(target: object, name: string, value: Function) => void} */
const replace = (target, name, value) => void Object.defineProperty(target, name, { value });

replace(String.prototype, 'localeCompare', /** @this {unknown} @param {unknown} other */ function (other) {
  const [a, b] = [String(this), String(other)];
  return order(letters(a), letters(b)) || order(plain(a), plain(b)) || order(swapped(a), swapped(b));
});

const formats = {
  toLocaleDateString: day,
  toLocaleTimeString: time,
  toLocaleString: (/** @type {Date} */ date) => `${day(date)}, ${time(date)}`,
};
for (const [name, format] of Object.entries(formats)) {
  replace(Date.prototype, name, /** @this {Date} */ function () {
    return Number.isNaN(this.getTime()) ? 'Invalid Date' : format(this);
  });
}

// k6 adds the name of the time zone, which is only known here for UTC.
for (const name of /** @type {const} */ (['toString', 'toTimeString'])) {
  const original = Date.prototype[name];
  replace(Date.prototype, name, /** @this {Date} */ function () {
    return original.call(this).replace(/GMT\+0000$/, '$& (UTC)');
  });
}

module.exports = {};
