// Building blocks for the methods of element types. Most methods read the attribute of their name in lower case.
'use strict';
const { elementsOf } = require('../element.js');
const { ancestor } = require('../nodes.js');
const { format, resolve } = require('../reference.js');
const { dom } = host;

/** @typedef {import('../element.js').Reader} Reader */

/**
 * @param {string} name
 * @returns {Reader}
 */
const text = (name) => (page, id) => dom.attribute(page.doc, id, name) ?? '';

/**
 * @param {string} name
 * @returns {Reader}
 */
const flag = (name) => (page, id) => dom.attribute(page.doc, id, name) !== undefined;

/**
 * @param {string} name
 * @param {number} otherwise
 * @returns {(...node: Parameters<Reader>) => number}
 */
const integer = (name, otherwise) => (page, id) => {
  const value = dom.attribute(page.doc, id, name) ?? '';
  return /^[+-]?\d+$/.test(value) ? Number(value) : otherwise;
};

/**
 * An attribute with fixed values. As in k6, the case of letters counts.
 * @param {string} name
 * @param {string | undefined} otherwise
 * @param {string} others Separated by spaces.
 * @returns {Reader}
 */
const choice = (name, otherwise, others) => (page, id) => {
  const value = dom.attribute(page.doc, id, name);
  return value !== undefined && others.split(' ').includes(value) ? value : otherwise;
};

/**
 * An attribute that is resolved against the URL of the response, if there is one.
 * @param {string} name
 * @returns {Reader}
 */
const url = (name) => (page, id) => {
  const value = dom.attribute(page.doc, id, name);
  if (value === undefined || page.url === '') return value ?? '';
  const resolved = resolve(page.url, value);
  return resolved ? format(resolved) : '';
};

/**
 * @param {(name: string) => Reader} make
 * @returns {(methods: string) => Record<string, Reader>} Takes names that are separated by spaces.
 */
const several = (make) => (methods) =>
  Object.fromEntries(methods.split(' ').map((method) => [method, make(method.toLowerCase())]));

/** @type {Reader} */
const content = ({ doc }, id) => dom.text(doc, [id]);

/**
 * @param {string} selector
 * @returns {Reader}
 */
const descendants = (selector) => (page, id) => elementsOf(page, dom.find(page.doc, [id], selector));

/**
 * The position among similar elements in the nearest container.
 * @param {string} container
 * @param {string} similar
 * @param {number} otherwise
 * @returns {Reader}
 */
const position = (container, similar, otherwise) => (page, id) => {
  const outer = ancestor(page, id, container);
  return outer === undefined ? otherwise : dom.find(page.doc, [outer], similar).indexOf(id);
};

module.exports = {
  choice,
  content,
  descendants,
  flag,
  flags: several(flag),
  integer,
  integers: several((name) => integer(name, 0)),
  position,
  text,
  texts: several(text),
  url,
  crossOrigin: choice('crossorigin', undefined, 'anonymous use-credentials'),
  referrerPolicy: choice(
    'referrerpolicy',
    '',
    'no-referrer no-referrer-when-downgrade origin origin-when-cross-origin unsafe-url',
  ),
};
