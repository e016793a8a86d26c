// The parameters and messages that scripts pass to `k6/net/grpc`.
'use strict';
const { isBytes, warnOfOthers } = require('../../values.js');

/** @typedef {{ metadata?: object, tags?: object, timeout?: unknown, discardResponseMessage?: boolean }} Params */

const CALL_PARAMS = ['metadata', 'tags', 'timeout', 'discardResponseMessage'];
const CONNECT_PARAMS = [
  'plaintext', 'reflect', 'reflectMetadata', 'timeout', 'maxReceiveSize', 'maxSendSize', 'tls', 'authority',
];
const CONNECT_TYPES = { plaintext: 'boolean', reflect: 'boolean', authority: 'string' };
/** The client sets these headers itself. */
const RESERVED_METADATA = /^(content-type|user-agent|te|grpc-(status|message|message-type|encoding|timeout))$/i;
const DEADLINE_MS_MAX = 99_999_999;

/**
 * Reports a mistake that only k6 minds.
 * @param {string} mistake
 */
function refuseLikeK6(mistake) {
  if (host.meets('GrpcArgument')) throw new TypeError(mistake);
}

/**
 * @param {object} params
 * @param {string[]} known
 */
function checkNames(params, known) {
  const unknown = Object.keys(params).find((name) => !known.includes(name));
  if (unknown !== undefined) refuseLikeK6(`unknown gRPC parameter \`${unknown}\`: use ${known.join(', ')}`);
  warnOfOthers(params, known, 'gRPC parameter');
}

/** @param {Params} params */
function checkCallParams(params) {
  checkNames(params, CALL_PARAMS);
  host.checkTags(params.tags);
}

/** @param {Record<string, unknown>} params */
function checkConnectParams(params) {
  checkNames(params, CONNECT_PARAMS);
  for (const [name, type] of Object.entries(CONNECT_TYPES)) {
    if (name in params && typeof params[name] !== type) refuseLikeK6(`\`${name}\` must be a ${type}`);
  }
}

/** @param {object | null | undefined} given */
function metadataOf(given) {
  /** @type {Record<string, string>} */
  const metadata = {};
  for (const [name, value] of Object.entries(given ?? {})) {
    const isBinary = name.endsWith('-bin');
    if (isBinary ? !isBytes(value) : typeof value !== 'string') {
      refuseLikeK6(`the metadata \`${name}\` must be ${isBinary ? 'a Uint8Array' : 'a string'}`);
    }
    if (!RESERVED_METADATA.test(name)) metadata[name] = isBinary ? host.b64encode(value, 'rawstd') : String(value);
  }
  return metadata;
}

/**
 * Why k6 would not send this metadata, if Hyperscale follows it.
 * @param {Record<string, string>} metadata
 */
function unsendable(metadata) {
  const invalid = Object.entries(metadata).find(([name, value]) => !/^[\w.-]+$/.test(name) || /[^ -~]/.test(value));
  if (!invalid || !host.meets('GrpcMetadata')) return undefined;
  return `the metadata \`${invalid[0]}\` has a character that gRPC does not allow`;
}

/**
 * @param {unknown} size
 * @param {string} name
 */
function limitOf(size = 0, name) {
  if (!Number.isInteger(size) || Number(size) < 0) throw new Error(`${name} must be a whole number of bytes`);
  return size || undefined;
}

/** @param {number} ms */
const deadlineOf = (ms) => `${Math.ceil(Math.min(Math.max(ms, 1), DEADLINE_MS_MAX))}ms`;

/**
 * Writes `NaN` and the infinities as the strings that Protocol Buffers expect. JSON would turn them into `null`.
 * @param {unknown} message
 */
function withSpecialNumbers(message) {
  // Nearly all messages have no `null`, and need no second look.
  if (!JSON.stringify(message)?.includes('null')) return message;
  const text = JSON.stringify(message, (_, value) =>
    typeof value === 'number' && !Number.isFinite(value) ? String(value) : value,
  );
  return JSON.parse(text);
}

module.exports = {
  checkCallParams, checkConnectParams, metadataOf, unsendable, limitOf, deadlineOf, withSpecialNumbers,
};
