// Tables and their parts. As in k6, rows and cells include those of nested tables.
'use strict';
const { elementOf } = require('../element.js');
const { choice, descendants, flags, integer, position, texts } = require('./readers.js');
const { dom } = host;

/** @typedef {import('../element.js').Reader} Reader */

/**
 * @param {string} tag
 * @returns {Reader}
 */
const child = (tag) => (page, id) => elementOf(page, dom.filter(page.doc, dom.elements(page.doc, id), tag)[0]);

const section = { rows: descendants('tr') };
const cell = {
  ...texts('headers'),
  cellIndex: position('tr', 'th, td', -1),
  colSpan: integer('colspan', 1),
  rowSpan: integer('rowspan', 1),
};

/** @type {Record<string, Record<string, Reader>>} */
module.exports = {
  table: {
    ...section,
    ...flags('sortable'),
    caption: child('caption'),
    tHead: child('thead'),
    tFoot: child('tfoot'),
    tBodies: descendants('tbody'),
  },
  thead: section,
  tbody: section,
  tfoot: section,
  tr: {
    cells: descendants('th, td'),
    rowIndex: position('table', 'tr', -1),
    sectionRowIndex: position('thead, tbody, tfoot', 'tr', -1),
  },
  td: cell,
  th: { ...cell, ...texts('abbr'), ...flags('sorted'), scope: choice('scope', '', 'row col colgroup rowgroup') },
  col: { span: (page, id) => Math.max(1, integer('span', 1)(page, id)) },
};
