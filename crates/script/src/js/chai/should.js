// The `should` style: `value.should.equal(1)`.
'use strict';
const { expect, failOf } = require('./words.js');

/**
 * The functions for values that have no properties, such as `should.not.exist(null)`.
 * @param {(subject: any, message?: string) => import('./assertion.js').Chain} begin
 * @returns {object}
 */
function functionsOf(begin) {
  /** @type {(work: Function, kind?: any, text?: any, message?: string) => void} */
  const throws = (work, kind, text, message) => void begin(work, message).throw(kind, text);
  return {
    /** @type {(actual: any, expected: any, message?: string) => void} */
    equal: (actual, expected, message) => void begin(actual, message).equal(expected),
    /** @type {(value: any, message?: string) => void} */
    exist: (value, message) => void begin(value, message).exist,
    throw: throws,
    Throw: throws,
  };
}

/**
 * Gives all objects the property `should`.
 * @returns {object}
 */
function should() {
  Object.defineProperty(Object.prototype, 'should', {
    configurable: true,
    get() {
      const isBoxed = [Boolean, Number, String, Symbol, BigInt].some((box) => this instanceof box);
      return expect(isBoxed ? this.valueOf() : this);
    },
    // Data can still have a field of this name.
    set(value) {
      Object.defineProperty(this, 'should', { value, configurable: true, enumerable: true, writable: true });
    },
  });
  return {
    ...functionsOf(expect),
    not: functionsOf((subject, message) => expect(subject, message).not),
    fail: failOf('should'),
  };
}

module.exports = { should };
