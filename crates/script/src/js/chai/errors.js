// The error of a failed assertion, and comparisons of errors that scripts throw.
'use strict';
const { nameOf } = require('./values.js');

class AssertionError extends Error {
  /**
   * @param {string} [message]
   * @param {object} [details] Become properties, such as `actual` and `expected`.
   */
  constructor(message, details) {
    super(message || 'Unspecified AssertionError');
    this.showDiff = false;
    for (const [key, value] of Object.entries(details ?? {})) {
      if (!['name', 'message', 'stack', 'constructor', 'toJSON'].includes(key)) Reflect.set(this, key, value);
    }
  }

  /**
   * @param {boolean} [withStack]
   * @returns {object}
   */
  toJSON(withStack) {
    const stack = withStack === false ? {} : { stack: this.stack };
    return { ...this, name: this.name, message: this.message, ...stack };
  }
}
AssertionError.prototype.name = 'AssertionError';

/** @type {(thrown: any) => string} */
const getMessage = (thrown) => thrown?.message || (typeof thrown === 'string' ? thrown : '');

// Plug-ins know these as `util.checkError`.
const checkError = {
  getMessage,
  /** @type {(thrown: any, wanted: any) => boolean} */
  compatibleInstance: (thrown, wanted) => thrown === wanted && wanted instanceof Error,
  /** @type {(thrown: any, wanted: any) => boolean} */
  compatibleConstructor(thrown, wanted) {
    const kind = wanted instanceof Error ? wanted.constructor : wanted;
    const isErrorClass = kind === Error || kind.prototype instanceof Error;
    return isErrorClass && (thrown instanceof kind || thrown.constructor === kind);
  },
  /** @type {(thrown: any, wanted: any) => boolean} */
  compatibleMessage(thrown, wanted) {
    const text = typeof thrown === 'string' ? thrown : thrown.message;
    return wanted instanceof RegExp ? wanted.test(text) : typeof wanted === 'string' && text.includes(wanted);
  },
  /** @type {(error: any) => any} */
  getConstructorName(error) {
    if (error instanceof Error) return nameOf(error.constructor);
    return typeof error === 'function' ? nameOf(error) || nameOf(new error()) || error : error;
  },
};

module.exports = { AssertionError, checkError };
