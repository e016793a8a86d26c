// Percent-encoding of URLs.
'use strict';

const TAIL = '%[89ab][0-9a-f]';
/** One character in UTF-8, without overlong forms and surrogates. */
const CHARACTER = new RegExp(
  [
    '%[0-7][0-9a-f]',
    `%(?:c[2-9a-f]|d[0-9a-f])${TAIL}`,
    `%(?!e0%[89]|ed%[ab])e[0-9a-f](?:${TAIL}){2}`,
    `%(?!f0%8|f4%[9ab])f[0-4](?:${TAIL}){3}`,
  ].join('|'),
  'gi',
);

/**
 * Sequences that are not UTF-8 stay as they are.
 * @param {string} text
 */
const decode = (text) => text.replace(CHARACTER, decodeURIComponent);

/** @param {string} character */
const escape = (character) => host.hexEncode(character.toWellFormed()).toUpperCase().replace(/../g, '%$&');

/**
 * @param {string} text
 * @param {RegExp} unsafe Characters to encode; needs the flags `g` and `u`.
 */
const encode = (text, unsafe) => text.replace(unsafe, escape);

module.exports = { decode, encode };
