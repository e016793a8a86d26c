// Converts the messages of `k6/x/kafka` to the records of a step, and back. Records have their bytes in base64.
'use strict';
const { warnOnce } = require('../../../values.js');
const { byteSlice } = require('../bytes.js');
const { bytesOf, isBase64, fromBase64 } = require('./serdes.js');

/** @param {unknown} data */
const encoded = (data) => (data === undefined || data === null ? null : host.b64encode(bytesOf(data), 'std'));
/** @param {string | null} text */
const decoded = (text) => (text === null ? null : byteSlice(fromBase64(text)));

/**
 * The keys and values of some messages that are strings with content.
 * @param {any[]} messages
 * @returns {string[]}
 */
const stringsOf = (messages) => messages.flatMap(({ key, value }) => [key, value].filter((data) => typeof data === 'string' && data));

/** @param {string} text Valid base64. A word such as `user1234` is that only by chance. */
const isWord = (text) => /^[A-Z]?[a-z\d]+$/.test(text) && host.text(fromBase64(text)).includes('\ufffd');

/** xk6-kafka 1 decodes strings as base64, and throws if it cannot. Version 2 sends them as text. */
class StringReading {
  /** Set once the script has done something that works only in version 2. */
  isText = false;
  /** Set once the script has sent a string that is meant as base64. */
  #encodes = false;

  /** @param {any[]} messages */
  isBase64(messages) {
    if (this.isText) return false;
    const strings = stringsOf(messages);
    this.isText = !strings.every(isBase64);
    if (this.isText) return false;

    this.#encodes ||= !strings.every(isWord);
    return this.#encodes && strings.length > 0 && host.meets('KafkaBase64');
  }
}

/** @param {string} key */
function warnOfBinaryKey(key) {
  if (!host.text(fromBase64(key)).includes('\ufffd')) return;
  warnOnce('a Kafka key was decoded as base64, as in xk6-kafka 1; to send strings as text, use `Producer` instead of `Writer`');
}

/**
 * @param {any} message
 * @param {boolean} hasBase64 Whether a string as the key or the value is decoded.
 */
function recordOf({ key, value, headers, partition, time }, hasBase64) {
  /** @param {unknown} data */
  const field = (data) => encoded(hasBase64 && typeof data === 'string' ? fromBase64(data) : data);
  if (hasBase64 && typeof key === 'string') warnOfBinaryKey(key);

  const pairs = headers instanceof Map ? [...headers] : Object.entries(headers ?? {});
  return {
    key: field(key),
    value: field(value),
    headers: pairs.map(([name, data]) => [name, encoded(typeof data === 'object' ? data : String(data)) ?? '']),
    partition,
    time: time === undefined ? undefined : new Date(time).getTime(),
  };
}

/**
 * @param {any} record
 * @param {boolean} [nanoPrecision]
 */
function messageOf({ key, value, headers, time, ...rest }, nanoPrecision) {
  const message = {
    ...rest,
    key: decoded(key),
    value: decoded(value),
    headers: Object.fromEntries(headers.map((/** @type {string[]} */ [name, data]) => [name, decoded(data)])),
    time: new Date(time).toISOString(),
  };
  if (!host.followsK6) return message;

  if (!key) delete message.key;
  if (!value) delete message.value;
  message.time = message.time.replace(nanoPrecision ? /\.?0*Z$/ : /\.\d+Z$/, 'Z');
  return message;
}

module.exports = { StringReading, recordOf, messageOf };
