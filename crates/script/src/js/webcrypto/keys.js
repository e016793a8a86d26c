// The keys of WebCrypto, and their permitted uses.
'use strict';
const { call, fail, hashName, hostName, isAes, isEc, isRsa, numbersOf, bytesOf } = require('./algorithms.js');

/** @typedef {import('./algorithms.js').Algorithm} Algorithm */
/** @typedef {{ type: string, extractable: boolean, algorithm: Algorithm, usages: string[] }} Key */

/**
 * Out of the script's reach: a secret, PKCS#8 of a private key, or SPKI of a public one.
 * @type {WeakMap<Key, ArrayBuffer>}
 */
const materials = new WeakMap();

const AES_BITS = [128, 192, 256];
/** @type {Record<string, string[]>} */
const USAGES = {
  'AES-KW': ['wrapKey', 'unwrapKey'],
  HMAC: ['sign', 'verify'],
  PBKDF2: ['deriveKey', 'deriveBits'],
  ECDSA: ['sign', 'verify'],
  'RSA-PSS': ['sign', 'verify'],
  'RSASSA-PKCS1-v1_5': ['sign', 'verify'],
  ECDH: ['deriveKey', 'deriveBits'],
};
const CIPHER_USAGES = ['encrypt', 'decrypt', 'wrapKey', 'unwrapKey'];
const PRIVATE_USAGES = ['sign', 'decrypt', 'deriveKey', 'deriveBits', 'unwrapKey'];

/**
 * @param {Algorithm} algorithm
 * @param {string[]} usages
 */
function checkUsages({ name }, usages) {
  const wrong = usages.find((usage) => !(USAGES[name] ?? CIPHER_USAGES).includes(usage));
  if (wrong !== undefined) fail('SyntaxError', `invalid key usage: ${wrong}`);
}

/**
 * @param {Key} key
 * @param {ArrayBuffer} bytes
 * @returns {Key}
 */
function keyOf({ type, extractable, algorithm, usages }, bytes) {
  const key = { type, extractable: Boolean(extractable), algorithm, usages: [...usages] };
  materials.set(key, bytes);
  return key;
}

/**
 * @param {Omit<Key, 'type'>} asked
 * @param {ArrayBuffer} bytes
 */
function secretKey(asked, bytes) {
  const { name, hash } = asked.algorithm;
  const length = bytes.byteLength * 8;
  if (isAes(asked.algorithm) && !AES_BITS.includes(length)) fail('DataError', `invalid key length ${length / 8} bytes`);
  if (name === 'HMAC' && length === 0) fail('DataError', 'an HMAC key needs at least one byte');
  const more = name === 'HMAC' ? { hash: { name: hashName(hash) } } : {};
  const algorithm = name === 'PBKDF2' ? { name } : { name, ...more, length };
  return keyOf({ ...asked, type: 'secret', algorithm }, bytes);
}

/**
 * The property `algorithm` of both keys of a pair.
 * @param {Algorithm} algorithm
 * @param {ArrayBuffer} spki
 * @returns {Algorithm}
 */
function pairAlgorithm(algorithm, spki) {
  const { name, namedCurve, hash } = algorithm;
  if (isEc(algorithm)) return { name, namedCurve };
  const [modulus, publicExponent] = numbersOf(call('numbers', name, [spki]));
  const modulusLength = modulus.length * 8 - Math.clz32(modulus[0]) + 24;
  return { name, modulusLength, publicExponent, hash: { name: hashName(hash) } };
}

/**
 * Bits of a secret key. HMAC defaults to the block size of its hash.
 * @param {Algorithm} algorithm
 */
function lengthOf({ length, name, hash }) {
  if (length !== undefined) return Number(length);
  if (name !== 'HMAC') fail('SyntaxError', 'the algorithm needs a length');
  return /384|512/.test(hashName(hash)) ? 1024 : 512;
}

/** @param {Omit<Key, 'type'>} asked */
function generate(asked) {
  const { algorithm, extractable, usages } = asked;
  if (!isRsa(algorithm) && !isEc(algorithm)) {
    const length = lengthOf(algorithm);
    if (isAes(algorithm) && !AES_BITS.includes(length)) fail('OperationError', 'invalid key length');
    return secretKey(asked, host.randomBytes(Math.ceil(length / 8)));
  }
  const parts = isRsa(algorithm) ? [bytesOf(algorithm.publicExponent, 'publicExponent')] : [];
  const pkcs8 = call('generate', hostName(algorithm), parts, { size: algorithm.modulusLength });
  const spki = call('public', hostName(algorithm), [pkcs8]);
  const common = pairAlgorithm(algorithm, spki);
  const [secret, open] = [true, false].map((wanted) => usages.filter((one) => PRIVATE_USAGES.includes(one) === wanted));
  return {
    privateKey: keyOf({ type: 'private', extractable, algorithm: common, usages: secret }, pkcs8),
    publicKey: keyOf({ type: 'public', extractable: true, algorithm: common, usages: open }, spki),
  };
}

/** @param {Key} key */
const materialOf = (key, what = 'the key') =>
  materials.get(key) ?? fail('InvalidAccessError', `${what} is not a CryptoKey`);

/**
 * The bytes of a key, if it permits the use.
 * @param {Key} key
 * @param {Algorithm} algorithm
 * @param {string} usage
 */
function use(key, { name }, usage) {
  const bytes = materialOf(key);
  if (name !== key.algorithm.name) fail('InvalidAccessError', `the key is for ${key.algorithm.name}, not for ${name}`);
  if (!key.usages.includes(usage)) fail('InvalidAccessError', `the key does not support the '${usage}' operation`);
  return bytes;
}

module.exports = { checkUsages, generate, keyOf, lengthOf, materialOf, pairAlgorithm, secretKey, use };
