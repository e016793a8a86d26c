// The algorithms of WebCrypto, and calls of the host, which does the mathematics (`subtle.rs`).
'use strict';

/** @typedef {{ name: string } & Record<string, any>} Algorithm */

const NAMES = [
  'AES-CBC', 'AES-CTR', 'AES-GCM', 'AES-KW', 'HMAC', 'ECDSA', 'ECDH', 'RSASSA-PKCS1-v1_5', 'RSA-PSS', 'RSA-OAEP',
  'PBKDF2', 'SHA-1', 'SHA-256', 'SHA-384', 'SHA-512',
];
/**
 * Bytes of a coordinate.
 * @type {Record<string, number>}
 */
const CURVES = { 'P-256': 32, 'P-384': 48, 'P-521': 66 };

/**
 * @param {string} name
 * @param {string} message
 * @returns {never}
 */
function fail(name, message) {
  throw Object.assign(new Error(message), { name });
}

/**
 * @param {string} operation
 * @param {string} of An algorithm or a curve.
 * @param {HostBytes[]} parts
 * @param {{ hash?: string, size?: number, rounds?: number }} [settings]
 */
function call(operation, of, parts, { hash = '', size = 0, rounds = 0 } = {}) {
  try {
    return host.subtle(operation, of, hash, size, rounds, parts);
  } catch (error) {
    return fail('OperationError', /** @type {Error} */ (error).message);
  }
}

/**
 * @param {any} given A name, or an object with one.
 * @returns {Algorithm}
 */
function algorithmOf(given) {
  const asked = typeof given === 'string' ? { name: given } : given;
  const name = NAMES.find((known) => known.toLowerCase() === String(asked?.name).toLowerCase());
  return name ? { ...asked, name } : fail('NotSupportedError', `unsupported algorithm: ${asked?.name}`);
}

/** @param {unknown} hash */
function hashName(hash) {
  const { name } = algorithmOf(hash);
  return name.startsWith('SHA-') ? name : fail('NotSupportedError', `unsupported hash: ${name}`);
}

/** @param {unknown} hash */
const hostHash = (hash) => hashName(hash).toLowerCase().replace('-', '');

/** @param {unknown} data */
function bytesOf(data, what = 'data') {
  if (data instanceof ArrayBuffer || ArrayBuffer.isView(data)) return host.bytes(data);
  return fail('TypeError', `${what} must be an ArrayBuffer, a TypedArray or a DataView`);
}

/** @param {Algorithm} algorithm */
const isEc = ({ name }) => name.startsWith('EC');
/** @param {Algorithm} algorithm */
const isRsa = ({ name }) => name.startsWith('RSA');
/** @param {Algorithm} algorithm */
const isAes = ({ name }) => name.startsWith('AES');

/**
 * The host knows elliptic keys by their curve.
 * @param {Algorithm} algorithm
 * @returns {string}
 */
const hostName = (algorithm) => (isEc(algorithm) ? algorithm.namedCurve : algorithm.name);

/** @param {Algorithm} algorithm */
function checkCurve(algorithm) {
  if (!isEc(algorithm) || Object.hasOwn(CURVES, algorithm.namedCurve)) return;
  fail('NotSupportedError', `unsupported curve: ${algorithm.namedCurve}`);
}

/**
 * Splits the numbers of an RSA key, each of which follows two bytes with its length.
 * @param {ArrayBuffer} buffer
 */
function numbersOf(buffer) {
  const bytes = new Uint8Array(buffer);
  const numbers = [];
  for (let at = 0; at < bytes.length; ) {
    const end = at + 2 + bytes[at] * 256 + bytes[at + 1];
    numbers.push(bytes.slice(at + 2, end));
    at = end;
  }
  return numbers;
}

module.exports = {
  CURVES,
  algorithmOf,
  bytesOf,
  call,
  checkCurve,
  fail,
  hashName,
  hostHash,
  hostName,
  isAes,
  isEc,
  isRsa,
  numbersOf,
};
