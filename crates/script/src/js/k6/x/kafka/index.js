// `k6/x/kafka`.
'use strict';
const { milliseconds, warnOnce } = require('../../../values.js');
const { declare, count } = require('../messages.js');
const { connection } = require('./connection.js');
const { StringReading, recordOf, messageOf } = require('./records.js');
const { SchemaRegistry } = require('./serdes.js');

const NANOS_PER_MS = 1e6;

/**
 * Counts the messages of a call, or its error.
 * @template {{ key: string | null, value: string | null }} T
 * @param {'writer' | 'reader'} side
 * @param {string} topic
 * @param {() => T[]} call
 */
function counted(side, topic, call) {
  let errors = 1;
  try {
    const messages = call();
    const bytes = (/** @type {string | null} */ text) => Math.floor(((text ?? '').replace(/=+$/, '').length * 3) / 4);
    count(`kafka_${side}_message_count`, messages.length, { topic });
    count(`kafka_${side}_message_bytes`, messages.reduce((sum, it) => sum + bytes(it.key) + bytes(it.value), 0), { topic });
    errors = 0;
    return messages;
  } finally {
    count(`kafka_${side}_error_count`, errors, { topic });
  }
}

class Writer {
  #step;
  #config;
  #strings = new StringReading();

  /** @param {any} config */
  constructor(config) {
    this.#step = connection(config, ['topic', 'autoCreateTopic', 'balancer', 'requiredAcks', 'compression', 'writeTimeout', 'stamp']);
    this.#config = config;
    this.#strings.isText = this instanceof Producer;
    if (typeof config.balancer === 'string' && config.balancer !== 'balancer_murmur2')
      warnOnce('keys choose partitions as with BALANCER_MURMUR2, and messages without one take turns');
  }

  /** @param {{ messages: any[] }} batch */
  produce({ messages }) {
    const { topic: usual, autoCreateTopic: create, balancer, requiredAcks, compression, writeTimeout, stamp = false } = this.#config;
    if (typeof balancer === 'function') throw new Error('a function as `balancer` is not supported; give messages a `partition`');
    const acks = requiredAcks === 0 ? 'none' : requiredAcks === 1 ? 'leader' : 'all';
    const hasBase64 = this.#strings.isBase64(messages);
    for (const [topic, own] of Map.groupBy(messages, (message) => message.topic || usual)) {
      if (!topic) throw new Error('a message needs a `topic`, its own or that of the writer');
      const [batch, start] = [own.map((message) => recordOf(message, hasBase64)), host.time()];
      const keys = { publish: topic, send: '', batch, create, acks, compression, stamp };
      counted('writer', topic, () => this.#step(keys, writeTimeout ? writeTimeout / NANOS_PER_MS : undefined) ?? batch);
      count('kafka_writer_write_seconds', (host.time() - start) / 1e3, { topic });
    }
  }

  /** Nothing waits: `produce()` has sent all. */
  flush() {}

  close() {
    this.#step({ close: true });
  }
}

/** Only xk6-kafka 2 has this name. */
class Producer extends Writer {}

class Reader {
  #step;
  #keys;
  #waitMs;

  /** @param {any} config */
  constructor(config) {
    this.#step = connection(config, ['topic', 'groupTopics', 'groupId', 'groupID', 'partition', 'startOffset', 'offset', 'maxWait']);
    const [topic, ...others] = config.groupTopics?.length ? config.groupTopics : [config.topic];
    if (!topic || others.length) throw new Error('a reader needs exactly one topic');
    if (config.offset > 0 || config.startOffset > 0) throw new Error('a reader can begin only at FIRST_OFFSET or LAST_OFFSET of `startOffset`');
    const group = config.groupId || config.groupID || undefined;
    const from = config.startOffset === 'start_offsets_last_offset' || config.offset === -1 ? 'latest' : 'earliest';
    this.#keys = { subscribe: topic, group, partition: group ? undefined : (config.partition ?? 0), from };
    this.#waitMs = milliseconds(config.maxWait ?? '10s', 'maxWait');
  }

  /** @param {{ limit?: number, maxMessages?: number, expectTimeout?: boolean, nanoPrecision?: boolean }} [wanted] */
  consume({ limit, maxMessages, expectTimeout, nanoPrecision } = {}) {
    const receive = maxMessages || limit || 1;
    const keys = { ...this.#keys, receive, wait: `${Math.ceil(this.#waitMs)}ms`, as_json: true };
    const messages = counted('reader', keys.subscribe, () => {
      /** @type {any[]} */
      const found = this.#step(keys, this.#waitMs + 60_000);
      if (found.length < receive && !expectTimeout) throw new Error(`only ${found.length} of ${receive} messages arrived within maxWait`);
      return found;
    });
    return messages.map((record) => messageOf(record, nanoPrecision));
  }

  close() {
    this.#step({ close: true });
  }
}

class Connection {
  #step;

  /** @param {any} config */
  constructor(config) {
    this.#step = connection(config, []);
  }

  /** @param {any} config */
  createTopic({ topic, numPartitions: partitions = 1, replicationFactor: replicas = 1, configEntries = [] }) {
    const configs = configEntries.map((/** @type {any} */ entry) => [entry.configName, String(entry.configValue)]);
    this.#step({ admin: { create: { topic, partitions, replicas, configs } } });
  }

  /** @param {string} topic */
  deleteTopic(topic) {
    this.#step({ admin: { delete: topic } });
  }

  /** @returns {unknown[]} */
  listTopics() {
    return this.#step({ admin: 'list' }).map((/** @type {[string, number]} */ [topic, partitions]) =>
      this instanceof AdminClient ? { topic, partitions, error: null } : topic);
  }

  close() {
    this.#step({ close: true });
  }
}

class AdminClient extends Connection {}

function LoadJKS() {
  throw new Error('LoadJKS() is not supported');
}

/** @type {(prefix: string, names: string, value: (name: string) => unknown) => [string, unknown][]} */
const constants = (prefix, names, value) => names.split(' ').map((name) => [prefix + name, value(name)]);
const TIMES = { NANOSECOND: 1, MICROSECOND: 1e3, MILLISECOND: 1e6, SECOND: 1e9, MINUTE: 6e10, HOUR: 36e11 };

const members = {
  Writer, Producer, Reader, Consumer: Reader, Connection, AdminClient, SchemaRegistry, LoadJKS,
  TOPIC_NAME_STRATEGY: 'TopicNameStrategy',
  RECORD_NAME_STRATEGY: 'RecordNameStrategy',
  TOPIC_RECORD_NAME_STRATEGY: 'TopicRecordNameStrategy',
  ...TIMES,
  ...Object.fromEntries([
    ...constants('CODEC_', 'GZIP SNAPPY LZ4 ZSTD', (name) => name.toLowerCase()),
    ...constants('SCHEMA_TYPE_', 'STRING BYTES JSON AVRO PROTOBUF', (name) => name),
    ...constants('SASL_', 'PLAIN SSL SCRAM_SHA256 SCRAM_SHA512 AWS_IAM GSSAPI AZURE_ENTRA GCP_OAUTH', (name) => `sasl_${name.toLowerCase()}`),
    ...constants('TLS_1_', '0 1 2 3', (name) => `tlsv1.${name}`),
    ...constants('BALANCER_', 'ROUND_ROBIN LEAST_BYTES HASH CRC32 MURMUR2', (name) => `balancer_${name.toLowerCase().replace('_', '')}`),
    ...constants('GROUP_BALANCER_', 'RANGE ROUND_ROBIN RACK_AFFINITY', (name) => `group_balancer_${name.toLowerCase()}`),
    ...['', 'START_OFFSETS_'].flatMap((prefix) => constants(prefix, 'FIRST_OFFSET LAST_OFFSET', (name) => `start_offsets_${name.toLowerCase()}`)),
    ...constants('ISOLATION_LEVEL_', 'READ_UNCOMMITTED READ_COMMITTED', (name) => `isolation_level_${name.toLowerCase()}`),
    ...constants('', 'NONE KEY VALUE', (name) => name.toLowerCase()),
  ]),
};

/** @param {import('../messages.js').Metric[]} metrics */
function of(metrics) {
  const names = ['message_count', 'message_bytes', 'error_count'];
  declare([...metrics, ['kafka_writer_write_seconds', 3, true]], names.flatMap((name) => [`kafka_writer_${name}`, `kafka_reader_${name}`]));
  return { ...members };
}

module.exports = { of };
