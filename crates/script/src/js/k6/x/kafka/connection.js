// The connection of a writer, a reader, or an administrator of `k6/x/kafka`.
'use strict';
const { my, inRun } = require('../../../vu.js');
const { nextId } = require('../../../loop.js');
const { warnOfOthers } = require('../../../values.js');
const { record } = require('../messages.js');

/** @type {Record<string, string>} */
const MECHANISMS = { sasl_plain: 'plain', sasl_ssl: 'plain', sasl_scram_sha256: 'scram-sha-256', sasl_scram_sha512: 'scram-sha-512' };

/**
 * Returns the function that takes a step on it.
 * @param {any} config
 * @param {string[]} known The further options that its owner applies.
 * @returns {(keys: object, timeout?: number) => any}
 */
function connection(config, known) {
  warnOfOthers(config ?? {}, ['address', 'brokers', 'sasl', 'tls', ...known], 'Kafka option');
  warnOfOthers(config?.tls ?? {}, ['enableTls'], 'Kafka TLS option');
  const [first, ...brokers] = config?.brokers ?? [config?.address];
  if (!first) throw new Error('Kafka needs `brokers`, such as ["localhost:9092"]');
  const { username, password, algorithm = 'none' } = config.sasl ?? {};
  if (algorithm !== 'none' && !MECHANISMS[algorithm]) throw new Error(`${algorithm} is not supported; use PLAIN or SCRAM`);
  const login = algorithm === 'none' ? {} : { user: username, password, sasl: MECHANISMS[algorithm] };
  const server = { socket: nextId(), url: `${config.tls?.enableTls ? 'kafkas' : 'kafka'}://${first}`, brokers, ...login };
  return (keys, timeout) => {
    if (!('admin' in keys)) inRun('a call of Kafka');
    // The client only reads the script. The init code runs again on a worker, as VU 0, before the scenarios.
    else if (!my().runs && host.leavesToWorkers()) return [];
    const answer = host.call({ protocol: 'kafka', keys: { ...server, ...keys }, timeout });
    record(answer);
    if (answer.error) throw new Error(answer.error);
    return answer.body ? JSON.parse(String(answer.body)) : undefined;
  };
}

module.exports = { connection };
