// The metrics of the modules for brokers.
'use strict';
const { measure } = require('../../protocol.js');

/** @typedef {import('../../protocol.js').Metric} Metric */

/** @type {Map<string, Metric>} All that the modules have declared. */
const declared = new Map();
let measureAll = measure([]);

/**
 * Declares metrics in the init code, so that thresholds can name them.
 * @param {Metric[]} metrics
 * @param {string[]} counters
 */
function declare(metrics, counters) {
  for (const metric of metrics) declared.set(metric[0], metric);
  for (const name of counters) declared.set(name, [name, 0, false]);
  measureAll = measure([...declared.values()]);
}

/** @type {(answer: Pick<HostAnswer, 'values'>, tags?: HostTags) => void} */
const record = (answer, tags) => measureAll(answer, tags);
/** @type {(name: string, value: number, tags?: HostTags) => void} Times are in seconds. */
const count = (name, value, tags) => record({ values: [[name, value]] }, tags);

module.exports = { declare, record, count };
