// `k6/encoding`.
'use strict';
const { data, text } = require('../values.js');

module.exports = {
  /** @type {(input: unknown, alphabet?: unknown) => string} */
  b64encode: (input, alphabet) => host.b64encode(data(input, 'b64encode()'), text(alphabet)),
  /** @type {(input: unknown, alphabet?: unknown, format?: unknown) => string | ArrayBuffer} */
  b64decode: (input, alphabet, format) => host.b64decode(text(input), text(alphabet), format === 's'),
};
