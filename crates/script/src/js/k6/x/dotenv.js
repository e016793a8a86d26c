// `k6/x/dotenv`. Importing it also makes the client load `.env` files: see `settings/dotenv.rs`.
'use strict';
const { text } = require('../../values.js');

/** @type {Record<string, string | undefined>} */
const ESCAPES = { '\n': '\\n', '\r': '\\r' };

/** @param {string} value */
function quoted(value) {
  if (/^(0|-?[1-9]\d{0,17})$/.test(value)) return value;
  return `"${value.replace(/[\\\n\r"$]/g, (character) => ESCAPES[character] ?? `\\${character}`)}"`;
}

/** @param {unknown} content */
const parse = (content) => host.parseDotenv(text(content));

/** @param {object} [variables] */
function stringify(variables) {
  const lines = Object.entries(variables ?? {}).map(([name, value]) => `${name}=${quoted(text(value))}`);
  return lines.sort().join('\n');
}

module.exports = { parse, stringify };
