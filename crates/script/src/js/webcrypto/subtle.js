// The object `crypto.subtle`.
'use strict';
const { algorithmOf, bytesOf, call, checkCurve, fail, hostHash, hostName } = require('./algorithms.js');
const { exportBytes, importBytes } = require('./formats.js');
const { checkUsages, generate, keyOf, lengthOf, materialOf, pairAlgorithm, secretKey, use } = require('./keys.js');

/** @typedef {import('./keys.js').Key} Key */

/**
 * @param {'encrypt' | 'decrypt'} operation
 * @returns {(given: unknown, key: Key, data: unknown) => Promise<ArrayBuffer>}
 */
const cipher = (operation) => async (given, key, data) => {
  const algorithm = algorithmOf(given);
  const { name, additionalData, length, tagLength } = algorithm;
  const [bytes, text] = [use(key, algorithm, operation), bytesOf(data)];
  const vector = name === 'AES-CTR' ? 'counter' : name === 'RSA-OAEP' ? 'label' : 'iv';
  const start = vector === 'label' && algorithm.label === undefined ? '' : bytesOf(algorithm[vector], vector);
  const additional = additionalData === undefined ? '' : bytesOf(additionalData, 'additionalData');
  const size = name === 'AES-CTR' ? length : (tagLength ?? 128);
  const hash = key.algorithm.hash && hostHash(key.algorithm.hash);
  return call(operation, name, [bytes, text, start, additional], { size, hash });
};

/**
 * @param {unknown} given
 * @param {Key} key
 * @param {'sign' | 'verify'} usage
 */
function signing(given, key, usage) {
  const algorithm = algorithmOf(given);
  const bytes = use(key, algorithm, usage);
  const hash = hostHash(algorithm.name === 'ECDSA' ? algorithm.hash : key.algorithm.hash);
  return { bytes, isHmac: algorithm.name === 'HMAC', hash, size: algorithm.saltLength ?? 0 };
}

/**
 * @param {unknown} given
 * @param {Key} key
 * @param {number} length In bits.
 * @param {'deriveBits' | 'deriveKey'} usage
 */
function derive(given, key, length, usage) {
  const algorithm = algorithmOf(given);
  const bytes = use(key, algorithm, usage);
  if (!(length > 0) || length % 8) fail('OperationError', 'the length must be a multiple of 8');
  if (algorithm.name === 'PBKDF2') {
    const settings = { hash: hostHash(algorithm.hash), rounds: algorithm.iterations, size: length };
    return call('derive', 'PBKDF2', [bytes, bytesOf(algorithm.salt, 'salt')], settings);
  }
  const shared = call('derive', hostName(key.algorithm), [bytes, materialOf(algorithm.public, '`public`')]);
  return length / 8 <= shared.byteLength ? shared.slice(0, length / 8) : fail('OperationError', 'length is too large');
}

/**
 * The checked properties of a new key.
 * @param {unknown} given
 * @param {boolean} extractable
 * @param {string[]} usages
 */
function asked(given, extractable, usages) {
  const algorithm = algorithmOf(given);
  checkUsages(algorithm, usages);
  checkCurve(algorithm);
  return { algorithm, extractable, usages };
}

module.exports = {
  encrypt: cipher('encrypt'),
  decrypt: cipher('decrypt'),

  /** @type {(given: unknown, key: Key, data: unknown) => Promise<unknown>} */
  async sign(given, key, data) {
    const { bytes, isHmac, hash, size } = signing(given, key, 'sign');
    if (isHmac) return host.hash(hash, bytes, [bytesOf(data)], 'binary');
    return call('sign', hostName(key.algorithm), [bytes, bytesOf(data)], { hash, size });
  },

  /** @type {(given: unknown, key: Key, signature: unknown, data: unknown) => Promise<boolean>} */
  async verify(given, key, signature, data) {
    const { bytes, isHmac, hash, size } = signing(given, key, 'verify');
    const signed = bytesOf(signature, 'signature');
    if (isHmac) return host.hexEncode(signed) === host.hash(hash, bytes, [bytesOf(data)], 'hex');
    const verdict = call('verify', hostName(key.algorithm), [bytes, signed, bytesOf(data)], { hash, size });
    return new Uint8Array(verdict)[0] === 1;
  },

  /** @type {(given: unknown, data: unknown) => Promise<unknown>} */
  async digest(given, data) {
    return host.hash(hostHash(given), undefined, [bytesOf(data)], 'binary');
  },

  /** @type {(given: unknown, extractable: boolean, usages: string[]) => Promise<unknown>} */
  async generateKey(given, extractable, usages) {
    return generate(asked(given, extractable, usages));
  },

  /** @type {(format: string, data: unknown, given: unknown, extractable: boolean, usages: string[]) => Promise<Key>} */
  async importKey(format, data, given, extractable, usages) {
    const key = asked(given, extractable, usages);
    const [type, bytes] = importBytes(format, data, key.algorithm);
    if (type === 'secret') return secretKey(key, bytes);
    // This also rejects a private key that is invalid.
    const spki = type === 'private' ? call('public', hostName(key.algorithm), [bytes]) : bytes;
    return keyOf({ ...key, type, algorithm: pairAlgorithm(key.algorithm, spki) }, bytes);
  },

  /** @type {(format: string, key: Key) => Promise<unknown>} */
  async exportKey(format, key) {
    const bytes = materialOf(key);
    if (key.extractable) return exportBytes(format, key, bytes);
    return fail('InvalidAccessError', 'cannot export a key that was created with `extractable` set to false');
  },

  /** @type {(given: unknown, key: Key, length: number) => Promise<ArrayBuffer>} */
  async deriveBits(given, key, length) {
    return derive(given, key, length, 'deriveBits');
  },

  /** @type {(given: unknown, key: Key, derived: unknown, extractable: boolean, usages: string[]) => Promise<Key>} */
  async deriveKey(given, key, derived, extractable, usages) {
    const result = asked(derived, extractable, usages);
    return secretKey(result, derive(given, key, lengthOf(result.algorithm), 'deriveKey'));
  },
};
