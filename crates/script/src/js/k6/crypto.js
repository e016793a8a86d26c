// `k6/crypto`.
'use strict';
const { data, text } = require('../values.js');

const ALGORITHMS = ['md4', 'md5', 'sha1', 'sha256', 'sha384', 'sha512', 'sha512_224', 'sha512_256', 'ripemd160'];

const defaultOutput = () => (host.meets('HashEncoding') ? '' : 'hex');

/** @type {(algorithm: string, key: HostBytes, input: HostBytes, output: unknown) => string | ArrayBuffer} */
const digest = (algorithm, key, input, output) => host.hash(algorithm, key, input, text(output) || defaultOutput());

/**
 * @param {unknown} name
 * @param {HostBytes} [key]
 */
function hasher(name, key) {
  const algorithm = text(name);
  if (!ALGORITHMS.includes(algorithm))
    throw new Error(`unknown algorithm "${algorithm}": use ${ALGORITHMS.join(', ')}`);
  /** @type {HostBytes[]} */
  const parts = [];
  return {
    /** @param {unknown} output */
    digest: (output) => digest(algorithm, key, parts, output),
    /** @param {unknown} input */
    update: (input) => void parts.push(copy(data(input, 'update()'))),
  };
}

/**
 * The script may reuse its buffer.
 * @param {HostBytes} input
 */
const copy = (input) => (typeof input === 'string' ? input : host.bytes(input));

/** @type {Record<string, Function>} */
const crypto = {
  /** @param {unknown} name */
  createHash: (name) => hasher(name),
  /** @type {(name: unknown, key: unknown) => object} */
  createHMAC: (name, key) => hasher(name, copy(data(key, 'the key of an HMAC'))),
  /** @type {(name: unknown, key: unknown, input: unknown, output: unknown) => string | ArrayBuffer} */
  hmac: (name, key, input, output) =>
    digest(text(name), data(key, 'the key of an HMAC'), data(input, 'hmac()'), output),
  /** @param {unknown} input */
  hexEncode: (input) => host.hexEncode(data(input, 'hexEncode()')),
  /** @param {unknown} size */
  randomBytes(size) {
    const count = Math.trunc(Number(size));
    if (!(count >= 1)) throw new RangeError('randomBytes() needs a size of at least 1');
    return host.randomBytes(count);
  },
};
for (const name of ALGORITHMS) {
  const what = `${name}()`;
  /** @type {(input: unknown, output: unknown) => string | ArrayBuffer} */
  crypto[name] = (input, output) => digest(name, undefined, data(input, what), output);
}

module.exports = crypto;
