// Import and export of keys: raw, SPKI, PKCS#8, and JSON Web Keys.
'use strict';
const { CURVES, bytesOf, call, checkCurve, fail, hostName, isEc, isRsa, numbersOf } = require('./algorithms.js');

/** @typedef {import('./algorithms.js').Algorithm} Algorithm */
/** @typedef {import('./keys.js').Key} Key */
/** @typedef {[type: string, bytes: ArrayBuffer]} Imported */

const RSA_NUMBERS = ['n', 'e', 'd', 'p', 'q', 'dp', 'dq', 'qi'];
/** @type {Record<string, string>} */
const OWN_FORMATS = { secret: 'raw', private: 'pkcs8', public: 'spki' };

/** @param {HostBytes} bytes */
const to64 = (bytes) => host.b64encode(bytes, 'rawurl');
/** @param {unknown} text */
const from64 = (text) => /** @type {ArrayBuffer} */ (host.b64decode(String(text).replace(/=+$/, ''), 'rawurl', false));

/**
 * @param {Key} key
 * @param {ArrayBuffer} bytes
 */
function exportJwk({ algorithm, type, extractable, usages }, bytes) {
  const common = { ext: extractable, key_ops: [...usages] };
  if (type === 'secret') {
    const { name, hash, length } = algorithm;
    const alg = name === 'HMAC' ? `HS${hash.name.slice('SHA-'.length)}` : `A${length}${name.slice('AES-'.length)}`;
    return { k: to64(bytes), kty: 'oct', ...common, alg };
  }
  const [of, isPrivate] = [hostName(algorithm), type === 'private'];
  if (isRsa(algorithm)) {
    const numbers = numbersOf(call(isPrivate ? 'private numbers' : 'numbers', of, [bytes]));
    return { kty: 'RSA', ...Object.fromEntries(numbers.map((one, at) => [RSA_NUMBERS[at], to64(one)])), ...common };
  }
  const point = call('point', of, [isPrivate ? call('public', of, [bytes]) : bytes]);
  const middle = (point.byteLength + 1) / 2;
  const jwk = { kty: 'EC', crv: of, x: to64(point.slice(1, middle)), y: to64(point.slice(middle)), ...common };
  return isPrivate ? { ...jwk, d: to64(call('number', of, [bytes])) } : jwk;
}

/**
 * As in k6, the curve of the key replaces that of the algorithm.
 * @param {any} jwk
 * @param {Algorithm} algorithm
 * @returns {Imported}
 */
function importJwk(jwk, algorithm) {
  const kty = isRsa(algorithm) ? 'RSA' : isEc(algorithm) ? 'EC' : 'oct';
  if (jwk?.kty !== kty) fail('DataError', `invalid key type: ${jwk?.kty}`);
  /** @param {string} name */
  const part = (name) => (jwk[name] ? from64(jwk[name]) : fail('DataError', `the key lacks \`${name}\``));
  if (kty === 'oct') return ['secret', part('k')];
  if (kty === 'EC') algorithm.namedCurve = jwk.crv;
  checkCurve(algorithm);
  const [of, type] = [hostName(algorithm), jwk.d ? 'private' : 'public'];
  if (kty === 'RSA') return [type, call('of numbers', of, RSA_NUMBERS.slice(0, jwk.d ? 5 : 2).map(part))];
  /** @param {ArrayBuffer} number */
  const padded = (number) => [new Uint8Array(Math.max(0, CURVES[of] - number.byteLength)), number];
  if (jwk.d) return [type, call('of number', of, [host.bytes(padded(part('d')))])];
  return [type, call('of point', of, [host.bytes([Uint8Array.of(4), ...padded(part('x')), ...padded(part('y'))])])];
}

/**
 * @param {string} format
 * @param {unknown} data
 * @param {Algorithm} algorithm
 * @returns {Imported}
 */
function importBytes(format, data, algorithm) {
  if (format === 'jwk') return importJwk(data, algorithm);
  const [bytes, of] = [bytesOf(data, 'keyData'), hostName(algorithm)];
  const isPair = isRsa(algorithm) || isEc(algorithm);
  if (format === 'raw' && !isPair) return ['secret', bytes];
  if (format === 'raw' && isEc(algorithm)) return ['public', call('of point', of, [bytes])];
  if (format === 'spki' && isPair) return ['public', call('check', of, [bytes])];
  if (format === 'pkcs8' && isPair) return ['private', bytes];
  return fail('NotSupportedError', `unsupported key format ${format} for algorithm ${algorithm.name}`);
}

/**
 * @param {string} format
 * @param {Key} key
 * @param {ArrayBuffer} bytes
 */
function exportBytes(format, key, bytes) {
  if (format === 'jwk') return exportJwk(key, bytes);
  if (format === OWN_FORMATS[key.type]) return bytes.slice(0);
  const isPoint = format === 'raw' && key.type === 'public' && isEc(key.algorithm);
  if (!isPoint) fail('NotSupportedError', `unsupported key format ${format} for this key`);
  return call('point', hostName(key.algorithm), [bytes]);
}

module.exports = { exportBytes, importBytes };
