// `SchemaRegistry` of `k6/x/kafka`, for the formats that need no registry.
'use strict';
const values = require('../../../values.js');
const { byteSlice } = require('../bytes.js');

/** @typedef {{ data: any, schemaType: string, schema?: object }} Container */

/** @param {any} data Text, bytes, or a list of numbers. */
const bytesOf = (data) => new Uint8Array(host.bytes(Array.isArray(data) ? Uint8Array.from(data) : values.data(data, 'a message')));

/** @param {string} text Go requires the padding, and ignores line breaks. */
function isBase64(text) {
  if (/[^A-Za-z0-9+/=\r\n]/.test(text)) return false;
  const digits = text.replace(/[\r\n]/g, '');
  return digits.length % 4 === 0 && !digits.replace(/==?$/, '').includes('=');
}

/** @param {string} text */
const fromBase64 = (text) => /** @type {ArrayBuffer} */ (host.b64decode(text, 'std', false));

/**
 * Writes JSON with Go's order of keys and its escapes. The bytes of a message's key choose its partition.
 * @param {unknown} value A result of `JSON.parse()`.
 * @returns {string}
 */
function goJson(value) {
  if (Array.isArray(value)) return `[${value.map(goJson).join()}]`;
  if (typeof value === 'object' && value !== null) {
    const entries = Object.entries(value).sort(([left], [right]) => (left < right ? -1 : 1));
    return `{${entries.map(([name, member]) => `${goJson(name)}:${goJson(member)}`).join()}}`;
  }
  return JSON.stringify(value).replace(/[<>&\u2028\u2029]/g, (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** @param {unknown} data */
function jsonOf(data) {
  const json = JSON.stringify(data);
  return host.followsK6 && json !== undefined ? goJson(JSON.parse(json)) : json;
}

/** @param {Container} container */
function typeOf({ schemaType, schema }) {
  if (schema || !['STRING', 'BYTES', 'JSON'].includes(schemaType))
    throw new Error(`${schema ? 'schemas are' : `${schemaType} is`} not supported; there are STRING, BYTES, and JSON without a schema`);
  return schemaType;
}

class SchemaRegistry {
  /** @param {{ url?: string }} [config] */
  constructor(config) {
    if (config?.url) throw new Error('a schema registry is not supported; serialize() and deserialize() work without one');
  }

  /** @param {Container} container */
  serialize(container) {
    return byteSlice(bytesOf(typeOf(container) === 'JSON' ? jsonOf(container.data) : container.data).buffer);
  }

  /** @param {Container} container */
  deserialize(container) {
    const type = typeOf(container);
    const { data } = container;
    // This is the key of a message without one.
    if (data === undefined || data === null) return null;

    const isEncoded = typeof data === 'string' && data !== '' && isBase64(data) && host.meets('KafkaBase64');
    const bytes = isEncoded ? fromBase64(data) : bytesOf(data).buffer;
    return type === 'BYTES' ? byteSlice(bytes) : type === 'JSON' ? JSON.parse(host.text(bytes)) : host.text(bytes);
  }
}

module.exports = { SchemaRegistry, bytesOf, isBase64, fromBase64 };
