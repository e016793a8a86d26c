// `SchemaRegistry` of `k6/x/kafka`, for the formats that need no registry.
'use strict';
const values = require('../../../values.js');

/** @typedef {{ data: any, schemaType: string, schema?: object }} Container */

/** @param {any} data Text, bytes, or a list of numbers. */
const bytesOf = (data) => new Uint8Array(host.bytes(Array.isArray(data) ? Uint8Array.from(data) : values.data(data, 'a message')));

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
    return bytesOf(typeOf(container) === 'JSON' ? JSON.stringify(container.data) : container.data);
  }

  /** @param {Container} container */
  deserialize(container) {
    const [type, bytes] = [typeOf(container), bytesOf(container.data)];
    return type === 'BYTES' ? bytes : type === 'JSON' ? JSON.parse(host.text(bytes)) : host.text(bytes);
  }
}

module.exports = { SchemaRegistry, bytesOf };
