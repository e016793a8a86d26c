// Walks over the nodes of a parsed document. Nodes are numbers.
'use strict';
const { dom } = host;

/**
 * A document, and the URL of its response or ''.
 * @typedef {{ doc: ReturnType<typeof dom.parse>, url: string }} Page
 */

const ROOT = 0;
const KIND = { element: 1, text: 3, comment: 8, document: 9, doctype: 10 };

/**
 * @param {Page} page
 * @param {number} id
 */
const isElement = ({ doc }, id) => dom.kind(doc, id) === KIND.element;

/**
 * The elements that repeated steps in one direction lead to, nearest first.
 * @param {Page} page
 * @param {number} id
 * @param {'parent' | 'next' | 'previous'} direction
 * @param {number} [most]
 */
function walk(page, id, direction, most = Infinity) {
  const found = [];
  const step = dom[direction];
  for (let at = step(page.doc, id); at !== undefined && found.length < most; at = step(page.doc, at)) {
    if (isElement(page, at)) found.push(at);
  }
  return found;
}

/**
 * All nodes above one, nearest first, including the document.
 * @param {Page} page
 * @param {number} id
 */
const above = (page, id) => (id === ROOT ? [] : [...walk(page, id, 'parent'), ROOT]);

/**
 * The nearest element above a node that matches a selector.
 * @param {Page} page
 * @param {number} id
 * @param {string} selector
 * @returns {number | undefined}
 */
const ancestor = (page, id, selector) => dom.filter(page.doc, walk(page, id, 'parent'), selector)[0];

/**
 * The results for each node in turn, without duplicates. Like k6, and unlike jQuery, it does not sort them.
 * @param {number[]} ids
 * @param {(id: number) => number[]} pick
 */
const gather = (ids, pick) => (ids.length === 1 ? pick(ids[0]) : [...new Set(ids.flatMap((id) => pick(id)))]);

module.exports = { KIND, ROOT, above, ancestor, gather, isElement, walk };
