// The matchers of `k6-testing` for locators and pages. Each looks once; `expect` repeats that.
'use strict';

/** @typedef {{ timeout?: number, interval?: number, ignoreCase?: boolean, useInnerText?: boolean }} Options */
/**
 * @typedef {object} Matcher
 * @property {string} words
 * @property {number} values The number of its arguments before the options.
 * @property {(subject: any, options: Options, ...expected: any[]) => Promise<unknown>} read
 * @property {(found: any, options: Options, ...expected: any[]) => boolean} holds
 */

/** @param {unknown} text */
const tidy = (text) => String(text ?? '').replace(/[\u200b\u00ad]/g, '').trim().replace(/\s+/g, ' ');

/** @type {(fits: (found: string, expected: string) => boolean) => Matcher['holds']} */
const textBy = (fits) => (found, { ignoreCase }, expected) => {
  if (expected instanceof RegExp) {
    const flags = expected.flags.replace(/[giy]/g, '') + ((ignoreCase ?? expected.ignoreCase) ? 'i' : '');
    return new RegExp(expected.source, flags).test(tidy(found));
  }
  const [own, wanted] = [found, expected].map((text) => (ignoreCase ? tidy(text).toLowerCase() : tidy(text)));
  return fits(own, wanted);
};
const isSameText = textBy((found, expected) => found === expected);

/** @type {Matcher['read']} */
const textOf = (locator, { useInnerText }) =>
  locator.evaluate((/** @type {any} */ it, /** @type {string} */ name) => it[name], useInnerText ? 'innerText' : 'textContent');

/** @type {(words: string, method: string) => Matcher} */
const state = (words, method) => ({ words, values: 0, read: (locator) => locator[method](), holds: Boolean });

/** @type {Record<string, Matcher>} */
const BROWSER_MATCHERS = {
  toBeChecked: state('to be checked', 'isChecked'),
  toBeDisabled: state('to be disabled', 'isDisabled'),
  toBeEditable: state('to be editable', 'isEditable'),
  toBeEnabled: state('to be enabled', 'isEnabled'),
  toBeHidden: state('to be hidden', 'isHidden'),
  toBeVisible: state('to be visible', 'isVisible'),
  toBeEmpty: {
    words: 'to be empty',
    values: 0,
    read: (locator) => locator.evaluate((/** @type {any} */ it) => (it.matches('input, textarea, select') ? it.value : it.textContent.trim())),
    holds: (found) => found === '',
  },
  toHaveText: { words: 'to have the text', values: 1, read: textOf, holds: isSameText },
  toContainText: { words: 'to contain the text', values: 1, read: textOf, holds: textBy((found, expected) => found.includes(expected)) },
  toHaveTitle: { words: 'to have the title', values: 1, read: (page) => page.title(), holds: isSameText },
  toHaveValue: { words: 'to have the value', values: 1, read: (locator) => locator.inputValue(), holds: (found, _, expected) => found === expected },
  toHaveAttribute: {
    words: 'to have the attribute',
    values: 2,
    read: (locator, _, name) => locator.getAttribute(name),
    holds: (found, _, _name, expected) => (expected === undefined ? found !== null : found === expected),
  },
};

/**
 * One look. All but two matchers need an element, also if they are negated.
 * @param {string} name
 * @param {any} subject
 * @param {Options} options
 * @param {unknown[]} expected
 * @returns {Promise<{ found: unknown, holds: boolean } | undefined>} Nothing if there is no element.
 */
async function look(name, subject, options, expected) {
  const { read, holds } = BROWSER_MATCHERS[name];
  const [kind, method] = name === 'toHaveTitle' ? ['page', 'title'] : ['locator', 'count'];
  if (typeof subject?.[method] !== 'function') throw new TypeError(`${name}() needs a ${kind}`);
  const needsElement = kind === 'locator' && name !== 'toBeHidden' && name !== 'toBeVisible';
  if (needsElement && (await subject.count()) === 0) return undefined;
  const found = await read(subject, options, ...expected);
  return { found, holds: holds(found, options, ...expected) };
}

module.exports = { BROWSER_MATCHERS, look };
