// The interface of Papa Parse 5, for strings.
'use strict';
const { BYTE_ORDER_MARK, RECORD_SEP, UNIT_SEP, BAD_DELIMITERS } = require('./dialect.js');
const { parse } = require('./parse.js');
const { unparse } = require('./unparse.js');

/** @type {Record<string, unknown>} */
const papa = {
  parse,
  unparse,
  BAD_DELIMITERS,
  BYTE_ORDER_MARK,
  RECORD_SEP,
  UNIT_SEP,
  DefaultDelimiter: ',',
  LocalChunkSize: 10 << 20,
  RemoteChunkSize: 5 << 20,
  NODE_STREAM_INPUT: 1,
  WORKERS_SUPPORTED: false,
};

// Internals of the original that it does not document.
for (const name of [
  'Parser',
  'ParserHandle',
  'DuplexStreamStreamer',
  'FileStreamer',
  'NetworkStreamer',
  'ReadableStreamStreamer',
  'StringStreamer',
]) {
  papa[name] = function () {
    throw new Error(`Papa.${name} is not available: use Papa.parse() with a string`);
  };
}

module.exports = papa;
