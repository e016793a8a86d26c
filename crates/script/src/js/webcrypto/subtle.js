'use strict';

// What keys hold, out of the script's reach: a secret, PKCS#8 of a private key, SPKI of a public one.
const inner = new WeakMap();
const fail = (name, message) => {
  throw Object.assign(new Error(message), { name });
};
/** Calls the host; what it refuses is an error of the operation. */
const call = (what, of, parts, { hash = '', size = 0, rounds = 0 } = {}) => {
  try {
    return host.subtle(what, of, hash, size, rounds, parts);
  } catch (error) {
    return fail('OperationError', error.message);
  }
};

const NAMES = [
  'AES-CBC', 'AES-CTR', 'AES-GCM', 'AES-KW', 'HMAC', 'ECDSA', 'ECDH', 'RSASSA-PKCS1-v1_5', 'RSA-PSS', 'RSA-OAEP',
  'PBKDF2', 'SHA-1', 'SHA-256', 'SHA-384', 'SHA-512',
];
const algorithmOf = (given) => {
  const asked = typeof given === 'string' ? { name: given } : given;
  const name = NAMES.find((known) => known.toLowerCase() === String(asked?.name).toLowerCase());
  return name ? { ...asked, name } : fail('NotSupportedError', `unsupported algorithm: ${asked?.name}`);
};
const hashName = ({ hash }) => {
  const { name } = algorithmOf(hash);
  return name.startsWith('SHA-') ? name : fail('NotSupportedError', `unsupported hash: ${name}`);
};
const plain = (hash) => hash.toLowerCase().replace('-', '');
const bytesOf = (data, what = 'data') => {
  if (!(data instanceof ArrayBuffer) && !ArrayBuffer.isView(data)) fail('TypeError', `${what} must be an ArrayBuffer, a TypedArray or a DataView`);
  return host.bytes(data);
};
const isEc = ({ name }) => name.startsWith('EC');
const isRsa = ({ name }) => name.startsWith('RSA');
const isAes = ({ name }) => name.startsWith('AES');
/** What the host calls it: curves have names of their own. */
const hostName = (algorithm) => (isEc(algorithm) ? algorithm.namedCurve : algorithm.name);

// ---- Keys ----
const USAGES = {
  'AES-KW': ['wrapKey', 'unwrapKey'],
  HMAC: ['sign', 'verify'],
  PBKDF2: ['deriveKey', 'deriveBits'],
  ECDSA: ['sign', 'verify'],
  'RSA-PSS': ['sign', 'verify'],
  'RSASSA-PKCS1-v1_5': ['sign', 'verify'],
  ECDH: ['deriveKey', 'deriveBits'],
};
const PRIVATE = ['sign', 'decrypt', 'deriveKey', 'deriveBits', 'unwrapKey'];
const checkUsages = ({ name }, usages) => {
  const known = USAGES[name] ?? ['encrypt', 'decrypt', 'wrapKey', 'unwrapKey'];
  const wrong = usages.find((usage) => !known.includes(usage));
  if (wrong !== undefined) fail('SyntaxError', `invalid key usage: ${wrong}`);
};
const keyOf = (type, algorithm, extractable, usages, bytes) => {
  const key = { type, extractable: Boolean(extractable), algorithm, usages: [...usages] };
  inner.set(key, bytes);
  return key;
};
const secretKey = (algorithm, extractable, usages, bytes) => {
  const length = bytes.byteLength * 8;
  const { name } = algorithm;
  if (isAes(algorithm) && ![128, 192, 256].includes(length)) fail('DataError', `invalid key length ${length / 8} bytes`);
  if (name === 'HMAC' && length === 0) fail('DataError', 'an HMAC key needs at least one byte');
  const more = name === 'HMAC' ? { hash: { name: hashName(algorithm) } } : {};
  return keyOf('secret', name === 'PBKDF2' ? { name } : { name, ...more, length }, extractable, usages, bytes);
};
/** The bytes of a key that may do this. */
const open = (key, algorithm, usage) => {
  const bytes = inner.get(key) ?? fail('InvalidAccessError', 'the key is not a CryptoKey');
  if (algorithm.name !== key.algorithm.name) fail('InvalidAccessError', `the key is for ${key.algorithm.name}, not for ${algorithm.name}`);
  if (!key.usages.includes(usage)) fail('InvalidAccessError', `the key does not support the '${usage}' operation`);
  return bytes;
};

const blockBits = (hash) => (/384|512/.test(hash) ? 1024 : 512);
const lengthOf = ({ length, name, ...rest }) => {
  if (length !== undefined) return Number(length);
  return name === 'HMAC' ? blockBits(hashName(rest)) : fail('SyntaxError', 'the algorithm needs a length');
};
/** What a key of a pair says of itself. */
const pairAlgorithm = (algorithm, spki) => {
  if (isEc(algorithm)) return { name: algorithm.name, namedCurve: algorithm.namedCurve };
  const [modulus, publicExponent] = numbersOf(call('numbers', algorithm.name, [spki]));
  const modulusLength = modulus.length * 8 - Math.clz32(modulus[0]) + 24;
  return { name: algorithm.name, modulusLength, publicExponent, hash: { name: hashName(algorithm) } };
};
const CURVES = ['P-256', 'P-384', 'P-521'];
const checkCurve = (algorithm) => {
  if (isEc(algorithm) && !CURVES.includes(algorithm.namedCurve)) fail('NotSupportedError', `unsupported curve: ${algorithm.namedCurve}`);
};

// ---- JSON Web Keys ----
const to64 = (bytes) => host.b64encode(bytes, 'rawurl');
const from64 = (text) => new Uint8Array(host.b64decode(String(text).replace(/=+$/, ''), 'rawurl', false));
const NUMBERS = ['n', 'e', 'd', 'p', 'q', 'dp', 'dq', 'qi'];
/** Numbers behind their lengths. */
const numbersOf = (buffer) => {
  const [bytes, numbers] = [new Uint8Array(buffer), []];
  for (let at = 0; at < bytes.length; ) {
    const end = at + 2 + bytes[at] * 256 + bytes[at + 1];
    numbers.push(bytes.slice(at + 2, end));
    at = end;
  }
  return numbers;
};
const exportJwk = (key, bytes) => {
  const { algorithm, type, extractable: ext, usages } = key;
  const of = hostName(algorithm);
  if (type === 'secret') {
    const alg = algorithm.name === 'HMAC' ? `HS${algorithm.hash.name.slice(4)}` : `A${algorithm.length}${algorithm.name.slice(4)}`;
    return { k: to64(bytes), kty: 'oct', ext, key_ops: [...usages], alg };
  }
  const isPrivate = type === 'private';
  const more = { ext, key_ops: [...usages] };
  if (isRsa(algorithm)) {
    const numbers = numbersOf(call(isPrivate ? 'private numbers' : 'numbers', of, [bytes]));
    return { kty: 'RSA', ...Object.fromEntries(numbers.map((number, i) => [NUMBERS[i], to64(number)])), ...more };
  }
  const point = new Uint8Array(call('point', of, [isPrivate ? call('public', of, [bytes]) : bytes]));
  const middle = (point.length + 1) / 2;
  const jwk = { kty: 'EC', crv: of, x: to64(point.slice(1, middle)), y: to64(point.slice(middle)), ...more };
  return isPrivate ? { ...jwk, d: to64(call('number', of, [bytes])) } : jwk;
};
const padded = (bytes, size) => [new Uint8Array(Math.max(0, size - bytes.length)), bytes];
const SIZES = { 'P-256': 32, 'P-384': 48, 'P-521': 66 };
/** The type and the bytes of a key. */
const importJwk = (jwk, algorithm) => {
  const kty = isRsa(algorithm) ? 'RSA' : isEc(algorithm) ? 'EC' : 'oct';
  if (jwk?.kty !== kty) fail('DataError', `invalid key type: ${jwk?.kty}`);
  const part = (name) => (jwk[name] ? from64(jwk[name]) : fail('DataError', `the key lacks \`${name}\``));
  if (kty === 'oct') return ['secret', part('k').buffer];
  const isPrivate = Boolean(jwk.d);
  if (kty === 'EC') algorithm.namedCurve = jwk.crv; // As k6: what the key says counts.
  checkCurve(algorithm);
  const of = hostName(algorithm);
  const type = isPrivate ? 'private' : 'public';
  if (kty === 'RSA') return [type, call('of numbers', of, NUMBERS.slice(0, isPrivate ? 5 : 2).map(part))];
  const number = (name) => padded(part(name), SIZES[of]);
  const raw = isPrivate ? number('d') : [new Uint8Array([4]), number('x'), number('y')];
  return [type, call(isPrivate ? 'of number' : 'of point', of, [host.bytes(raw.flat())])];
};

const importBytes = (format, data, algorithm) => {
  if (format === 'jwk') return importJwk(data, algorithm);
  const [bytes, of] = [bytesOf(data, 'keyData'), hostName(algorithm)];
  if (!isRsa(algorithm) && !isEc(algorithm)) return format === 'raw' ? ['secret', bytes] : fail('NotSupportedError', `unsupported key format ${format}`);
  if (format === 'spki') return ['public', call('check', of, [bytes])];
  if (format === 'raw' && isEc(algorithm)) return ['public', call('of point', of, [bytes])];
  if (format !== 'pkcs8') fail('NotSupportedError', `unsupported key format ${format} for algorithm ${algorithm.name}`);
  call('public', of, [bytes]); // Whether it is one.
  return ['private', bytes];
};

// ---- What scripts call ----
const crypt = (what) => async (given, key, data) => {
  const algorithm = algorithmOf(given);
  const [bytes, text] = [open(key, algorithm, what), bytesOf(data)];
  const { name } = algorithm;
  const vector = { 'AES-CTR': 'counter', 'RSA-OAEP': 'label' }[name] ?? 'iv';
  const extra = algorithm[vector] === undefined && name === 'RSA-OAEP' ? '' : bytesOf(algorithm[vector], vector);
  const more = algorithm.additionalData === undefined ? '' : bytesOf(algorithm.additionalData, 'additionalData');
  const size = name === 'AES-CTR' ? algorithm.length : (algorithm.tagLength ?? 128);
  return call(what, name, [bytes, text, extra, more], { size, hash: key.algorithm.hash && plain(key.algorithm.hash.name) });
};
/** The parts of a call that signs, or verifies. */
const signing = (given, key) => {
  const algorithm = algorithmOf(given);
  const hash = algorithm.name === 'ECDSA' ? hashName(algorithm) : key?.algorithm?.hash?.name;
  return [algorithm, { hash: hash && plain(hash), size: algorithm.saltLength ?? 0 }];
};
const derive = (given, key, length, usage) => {
  const algorithm = algorithmOf(given);
  const bytes = open(key, algorithm, usage);
  if (!(length > 0) || length % 8) fail('OperationError', 'the length must be a multiple of 8');
  if (algorithm.name === 'PBKDF2') {
    const settings = { hash: plain(hashName(algorithm)), rounds: algorithm.iterations, size: length };
    return call('derive', 'PBKDF2', [bytes, bytesOf(algorithm.salt, 'salt')], settings);
  }
  const other = inner.get(algorithm.public) ?? fail('InvalidAccessError', '`public` is not a CryptoKey');
  const shared = call('derive', hostName(key.algorithm), [bytes, other]);
  return length / 8 <= shared.byteLength ? shared.slice(0, length / 8) : fail('OperationError', 'length is too large');
};

module.exports = {
  encrypt: crypt('encrypt'),
  decrypt: crypt('decrypt'),
  async sign(given, key, data) {
    const [algorithm, settings] = signing(given, key);
    const bytes = open(key, algorithm, 'sign');
    if (algorithm.name === 'HMAC') return host.hash(settings.hash, bytes, [bytesOf(data)], 'binary');
    return call('sign', hostName(key.algorithm), [bytes, bytesOf(data)], settings);
  },
  async verify(given, key, signature, data) {
    const [algorithm, settings] = signing(given, key);
    const [bytes, signed] = [open(key, algorithm, 'verify'), bytesOf(signature, 'signature')];
    if (algorithm.name === 'HMAC') return host.hexEncode(signed) === host.hash(settings.hash, bytes, [bytesOf(data)], 'hex');
    return new Uint8Array(call('verify', hostName(key.algorithm), [bytes, signed, bytesOf(data)], settings))[0] === 1;
  },
  async digest(given, data) {
    const { name } = algorithmOf(given);
    return host.hash(plain(hashName({ hash: name })), undefined, [bytesOf(data)], 'binary');
  },
  async generateKey(given, extractable, usages) {
    const algorithm = algorithmOf(given);
    checkUsages(algorithm, usages);
    checkCurve(algorithm);
    if (!isRsa(algorithm) && !isEc(algorithm)) {
      const length = lengthOf(algorithm);
      if (isAes(algorithm) && ![128, 192, 256].includes(length)) fail('OperationError', 'invalid key length');
      return secretKey(algorithm, extractable, usages, host.randomBytes(Math.ceil(length / 8)));
    }
    const of = hostName(algorithm);
    const parts = isRsa(algorithm) ? [bytesOf(algorithm.publicExponent, 'publicExponent')] : [];
    const bytes = call('generate', of, parts, { size: algorithm.modulusLength });
    const open = call('public', of, [bytes]);
    const said = pairAlgorithm(algorithm, open);
    const its = (isPrivate) => usages.filter((usage) => PRIVATE.includes(usage) === isPrivate);
    return {
      privateKey: keyOf('private', said, extractable, its(true), bytes),
      publicKey: keyOf('public', said, true, its(false), open),
    };
  },
  async importKey(format, data, given, extractable, usages) {
    const algorithm = algorithmOf(given);
    checkUsages(algorithm, usages);
    checkCurve(algorithm);
    const [type, bytes] = importBytes(format, data, algorithm);
    if (type === 'secret') return secretKey(algorithm, extractable, usages, bytes);
    const spki = type === 'private' ? call('public', hostName(algorithm), [bytes]) : bytes;
    return keyOf(type, pairAlgorithm(algorithm, spki), extractable, usages, bytes);
  },
  async exportKey(format, key) {
    const bytes = inner.get(key) ?? fail('InvalidAccessError', 'the key is not a CryptoKey');
    if (!key.extractable) fail('InvalidAccessError', 'cannot export a key that was created with `extractable` set to false');
    if (format === 'jwk') return exportJwk(key, bytes);
    if (format === { secret: 'raw', private: 'pkcs8', public: 'spki' }[key.type]) return bytes.slice(0);
    if (format === 'raw' && key.type === 'public' && isEc(key.algorithm)) return call('point', hostName(key.algorithm), [bytes]);
    return fail('NotSupportedError', `unsupported key format ${format} for this key`);
  },
  deriveBits: async (given, key, length) => derive(given, key, length, 'deriveBits'),
  async deriveKey(given, key, derived, extractable, usages) {
    const algorithm = algorithmOf(derived);
    checkUsages(algorithm, usages);
    return secretKey(algorithm, extractable, usages, derive(given, key, lengthOf(algorithm), 'deriveKey'));
  },
};


