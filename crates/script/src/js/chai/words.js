// Shorthands for defining the built-in words of a chain.
'use strict';
const { Assertion, flagsOf, extenders } = require('./assertion.js');
const { AssertionError } = require('./errors.js');

/** @typedef {import('./assertion.js').Chain} Chain */

/** @type {(subject: any, message?: string) => Chain} */
const expect = (subject, message) => new Assertion(subject, message);

/** One use of a word: its subject and flags, and the ways to judge them. */
class Claim {
  /** @param {Chain} chain */
  constructor(chain) {
    this.chain = chain;
    this.flags = flagsOf(chain);
    this.subject = this.flags.object;
  }

  /**
   * Asserts something of the subject. The phrases follow "expected SUBJECT".
   * @param {any} holds
   * @param {string} phrase
   * @param {string} negated
   * @param {any[]} values The expected value, the actual one, and whether to show their difference.
   */
  that(holds, phrase, negated, ...values) {
    this.chain.assert(holds, `expected #{this} ${phrase}`, `expected #{this} ${negated}`, ...values);
  }

  /**
   * As `that`, for the phrases "to …" and "to not …".
   * @param {any} holds
   * @param {string} phrase
   * @param {any[]} values
   */
  to(holds, phrase, ...values) {
    this.that(holds, `to ${phrase}`, `to not ${phrase}`, ...values);
  }

  /**
   * Begins an assertion that this one depends on. It is a check of its own, and `not` does not apply to it.
   * @param {any} value
   * @returns {Chain}
   */
  requires(value) {
    return expect(value, this.flags.message);
  }

  /**
   * An error for a subject or an argument that the word cannot judge.
   * @param {string} why
   * @returns {Error}
   */
  misuse(why) {
    return new AssertionError(this.flags.message ? `${this.flags.message}: ${why}` : why);
  }

  /**
   * Compares strictly, or deeply after the word `deep`.
   * @param {any} a
   * @param {any} b
   * @returns {boolean}
   */
  same(a, b) {
    return this.flags.deep ? this.flags.eql(a, b) : a === b;
  }
}

/** @typedef {(claim: Claim, ...given: any[]) => void} Judge */

/**
 * Defines words without arguments.
 * @param {string} names Synonyms, separated by spaces.
 * @param {Judge} judge
 */
function property(names, judge) {
  for (const name of names.split(' ')) {
    extenders.addProperty(Assertion.prototype, name, function () {
      judge(new Claim(this));
    });
  }
}

/**
 * Defines words with arguments.
 * @param {string} names Synonyms, separated by spaces.
 * @param {number} messageAt Position of the optional message among the arguments; -1 if there is none.
 * @param {Judge} judge
 * @param {object} [chained] If given, other words can follow without a call, and these flags are set.
 */
function method(names, messageAt, judge, chained) {
  /** @type {import('./assertion.js').Body} */
  function body(...given) {
    if (given[messageAt]) flagsOf(this).message = given[messageAt];
    judge(new Claim(this), ...given);
  }
  for (const name of names.split(' ')) {
    if (!chained) extenders.addMethod(Assertion.prototype, name, body);
    else {
      extenders.addChainableMethod(Assertion.prototype, name, body, function () {
        Object.assign(flagsOf(this), chained);
      });
    }
  }
}

/**
 * Makes `expect.fail` and its like, which take a message, or `actual, expected, message, operator`.
 * @param {string} owner
 * @returns {(...given: any[]) => never}
 */
const failOf = (owner) => (...given) => {
  const [actual, expected, message, operator] = given.length < 2 ? [undefined, undefined, given[0]] : given;
  throw new AssertionError(message || `${owner}.fail()`, { actual, expected, operator });
};

module.exports = { Claim, expect, property, method, failOf };
