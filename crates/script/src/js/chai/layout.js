// Fits text and lists into a number of characters. Check names contain the result, so it is stable.
'use strict';

const SEPARATOR = ', ';

/** @type {(text: string, room: number) => string} */
const shorten = (text, room) => (text.length <= Math.max(room, 1) ? text : `${text.slice(0, Math.max(room - 1, 0))}…`);

/**
 * An item of a list. `label` is the number of characters that precede its value.
 * @typedef {{ text: string, label: number }} Item
 */

/**
 * Joins as many items as fit, and ends with the number of the others: `1, 2, …(7)`.
 * @template T
 * @param {ArrayLike<T>} values
 * @param {number} room
 * @param {(value: T, room: number) => Item} render
 * @returns {string}
 */
function fitList(values, room, render) {
  if (values.length === 0) return '';
  if (values.length === 1) {
    const { text } = render(values[0], room);
    return text.length > room && room >= '…(1)'.length ? '…(1)' : text;
  }
  const first = render(values[0], room - SEPARATOR.length);
  let [shown, pending] = ['', first.text + SEPARATOR];
  /** @type {(at: number) => string} */
  const following = (at) =>
    render(values[at], room - shown.length - SEPARATOR.length - (at === 1 ? first.label : 0)).text;
  /** @type {(...texts: string[]) => number} */
  const spare = (...texts) => room - shown.length - texts.join('').length;

  // An item is only shown if the count of the rest, or the rest itself, has room after it.
  for (let left = values.length; left > 2; left--) {
    if (spare(pending, `…(${left})`) < 0) return `${shown}…(${left})`;
    const next = following(values.length - left + 1) + SEPARATOR;
    if (spare(pending, next) <= 0) return `${shown}${pending}…(${left - 1})`;
    [shown, pending] = [shown + pending, next];
  }
  const last = following(values.length - 1);
  if (spare(pending, '…(2)') < 0 && spare(pending, last) < 0) return `${shown}…(2)`;
  return shown + pending + (spare(pending, last) < 0 && spare(pending, '…(1)') >= 0 ? '…(1)' : last);
}

module.exports = { shorten, fitList };
