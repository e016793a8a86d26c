// `crypto`, which is also the module `k6/experimental/webcrypto`.
'use strict';
const { load } = require('../files.js');

const crypto = {
  /** @param {ArrayBufferView} array */
  getRandomValues(array) {
    if (!ArrayBuffer.isView(array)) throw new TypeError('getRandomValues() needs a typed array');
    const bytes = new Uint8Array(host.randomBytes(array.byteLength));
    new Uint8Array(array.buffer, array.byteOffset, array.byteLength).set(bytes);
    return array;
  },
  randomUUID() {
    const hex = host.random(16);
    const variant = '89ab'[parseInt(hex[16], 16) & 3];
    const middle = `${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}`;
    return `${hex.slice(0, 8)}-${middle}-${hex.slice(20)}`;
  },
  get subtle() {
    return load('webcrypto/subtle.js');
  },
  set subtle(value) {
    Object.defineProperty(this, 'subtle', { value, writable: true });
  },
};

module.exports = { crypto };
