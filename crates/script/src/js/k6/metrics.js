// `k6/metrics`.
'use strict';
const { inInit, inRun, settings } = require('../vu.js');
const { text } = require('../values.js');

/**
 * @param {string} name
 * @param {number} id
 * @param {unknown} value
 * @param {HostTags} [tags]
 */
function add(name, id, value, tags) {
  inRun('adding to a metric');
  // As in k6, what is true and converts to 0, such as '0' and [], counts as 1.
  const number = value === null ? NaN : Number(value) === 0 && value ? 1 : Number(value);
  if (Number.isNaN(number)) {
    const why = `the metric "${name}" takes numbers and booleans, so "${String(value).slice(0, 100)}" was not recorded`;
    if (settings().throw) throw new Error(why);
    host.log(2, why);
    return false;
  }
  host.record(id, number, tags);
  return true;
}

/** @param {0 | 1 | 2 | 3} kind */
function metric(kind) {
  return class Metric {
    #id;

    /**
     * @param {unknown} name
     * @param {unknown} [isTime]
     */
    constructor(name, isTime) {
      inInit('creating a metric');
      this.name = text(name);
      this.#id = host.metric(this.name, kind, !!isTime);
      this.add = this.add.bind(this); // Scripts pass it on without its metric.
    }

    /**
     * @param {unknown} value
     * @param {HostTags} [tags]
     */
    add(value, tags) {
      return add(this.name, this.#id, value, tags);
    }
  };
}

module.exports = { Counter: metric(0), Gauge: metric(1), Rate: metric(2), Trend: metric(3) };
