// The module `k6/html`.
'use strict';
const { Element } = require('./element.js');
const { Selection, parse } = require('./selection.js');

/** @param {unknown} [text] */
const parseHTML = (text) => parse(String(text ?? ''), '');

module.exports = { Element, Selection, parseHTML };
