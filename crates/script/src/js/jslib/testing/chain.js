// The libraries `expect` and `functional`: chains of conditions, each with a check. A failure ends its `describe()`.
'use strict';
const shared = require('./describe.js');
const { firstProblems } = require('./schema.js');

class FunkBrokenChainException extends Error {
  name = 'FunkBrokenChainException';
  brokenChain = true;
}

class Chain {
  #value;
  /** @type {string | undefined} */
  #name;
  #isBroken = false;

  /** @param {any} value */
  constructor(value) {
    this.#value = value;
  }

  /**
   * @param {string} name
   * @returns {never}
   */
  #break(name) {
    this.#isBroken = true;
    throw new FunkBrokenChainException(`the check "${name}" failed`);
  }

  /**
   * @param {string} name
   * @param {boolean} passed
   * @param {unknown} [value] For the tag `value`.
   */
  #judge(name, passed, value) {
    if (this.#isBroken) {
      host.log(2, `the check "${name}" was skipped, because an earlier one in its chain failed`);
      return this;
    }
    const tags = value === undefined ? undefined : { value: String(value) };
    return shared.record(name, passed, tags) ? this : this.#break(name);
  }

  /**
   * @param {string} words
   * @param {boolean} passed
   */
  #is(words, passed) {
    return this.#judge(`${this.#name || this.#value} is ${words}`, passed, this.#value);
  }

  /** @param {string} name */
  as(name) {
    this.#name = name;
    return this;
  }

  /** @param {unknown} value */
  and(value) {
    [this.#value, this.#name] = [value, undefined];
    return this;
  }

  /** @param {unknown} other */
  toEqual(other) {
    const passed = this.#value === other;
    if (!this.#name) return this.#judge(`${this.#value} is ${other}`, passed, other);
    return this.#judge(`${this.#name} is ${this.#value}.${passed ? '' : ` Expected '${other}'`}`, passed, other);
  }

  /** @param {number} other */
  toBeGreaterThan(other) {
    return this.#is(`greater than ${other}`, this.#value > other);
  }

  /** @param {number} other */
  toBeGreaterThanOrEqual(other) {
    return this.#is(`greater or equal to ${other}`, this.#value >= other);
  }

  /** @param {number} other */
  toBeLessThan(other) {
    return this.#is(`less than ${other}`, this.#value < other);
  }

  /** @param {number} other */
  toBeLessThanOrEqual(other) {
    return this.#is(`less or equal to ${other}`, this.#value <= other);
  }

  /**
   * @param {number} from
   * @param {number} to
   */
  toBeBetween(from, to) {
    return this.#is(`between ${from} - ${to}`, this.#value >= from && this.#value <= to);
  }

  toBeTruthy() {
    return this.#is('truthy.', Boolean(this.#value));
  }

  toHaveValidJson() {
    const request = this.#value?.request;
    if (request) return this.#judge(`${request.url} has valid json response`, shared.hasJson(this.#value));
    host.log(3, 'toHaveValidJson() needs a response');
    return this.#break('has valid json response');
  }

  /** @param {import('./schema.js').Schema} schema */
  toMatchAPISchema(schema) {
    const name = this.#name || '';
    const problems = firstProblems(schema, this.#value);
    if (shared.record(`${name} schema validation`, problems.length === 0)) return this;
    for (const problem of problems) shared.record(`${name} ${problem}`, false);
    return this.#break(`${name} schema validation`);
  }
}

/** @param {unknown} value */
const expect = (value) => new Chain(value);

/**
 * @param {string} name
 * @param {(tools: { expect: typeof expect }) => void} work
 */
const describe = (name, work) => shared.describe(name, () => work({ expect }), (error) => error?.brokenChain);

module.exports = { FunkBrokenChainException, describe };
