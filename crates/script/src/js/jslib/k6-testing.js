// The library `k6-testing`, and the older `expect`. A failure ends the whole test; a soft one marks it as failed.
'use strict';
const execution = require('../k6/execution.js');
const { addTimer } = require('../loop.js');
const { BROWSER_MATCHERS, look } = require('./testing/browser.js');
const { FunkBrokenChainException, describe } = require('./testing/chain.js');
const { MATCHERS } = require('./testing/matchers.js');

/**
 * @typedef {object} Config
 * @property {number} timeout Milliseconds for which a matcher of the browser is repeated.
 * @property {number} interval
 * @property {boolean} soft
 * @property {string} softMode `fail` or `throw`.
 * @property {typeof assert} assertFn
 */

class AssertionFailedError extends Error {
  name = 'AssertionFailedError';
}

/**
 * @param {boolean} passed
 * @param {string} message
 * @param {boolean} isSoft
 * @param {string} softMode
 */
function assert(passed, message, isSoft, softMode) {
  if (passed) return;
  if (!isSoft) execution.test.abort(message);
  else if (softMode === 'fail') execution.test.fail(message);
  else throw new AssertionFailedError(message);
}

/** @param {unknown} value */
function shown(value) {
  if (typeof value === 'function') return value.name || 'function';
  const isData = typeof value === 'string' || (typeof value === 'object' && !(value instanceof RegExp));
  return isData ? JSON.stringify(value) : String(value);
}

class Expectation {
  #value;
  #config;
  #title;
  #isNegated;

  static {
    for (const [name, [words, holds]] of Object.entries(MATCHERS)) {
      /** @type {(this: Expectation, ...expected: unknown[]) => void} */
      const value = function (...expected) {
        this.#judge(holds(this.#value, ...expected), words, expected);
      };
      Object.defineProperty(this.prototype, name, { value, writable: true, configurable: true });
    }
    for (const [name, { values }] of Object.entries(BROWSER_MATCHERS)) {
      /** @type {(this: Expectation, ...given: any[]) => Promise<void>} */
      const value = function (...given) {
        return this.#await(name, given.slice(0, values), { ...this.#config, ...given[values] });
      };
      Object.defineProperty(this.prototype, name, { value, writable: true, configurable: true });
    }
  }

  /**
   * @param {unknown} value
   * @param {Config} config
   * @param {string | undefined} title
   */
  constructor(value, config, title, isNegated = false) {
    this.#value = value;
    this.#config = config;
    this.#title = title;
    this.#isNegated = isNegated;
  }

  get not() {
    return new Expectation(this.#value, this.#config, this.#title, !this.#isNegated);
  }

  /**
   * Repeats a matcher of the browser until it passes, or its time is over.
   * @param {string} name
   * @param {unknown[]} expected
   * @param {Config} options
   */
  async #await(name, expected, options) {
    const end = host.time() + options.timeout;
    for (;;) {
      const seen = await look(name, this.#value, options, expected);
      const holds = seen?.holds ?? this.#isNegated;
      if (holds !== this.#isNegated || host.time() + options.interval > end) {
        const subject = !seen ? 'a locator with no element' : typeof seen.found === 'boolean' ? 'the element' : shown(seen.found);
        return this.#judge(holds, BROWSER_MATCHERS[name].words, expected, subject);
      }
      await new Promise((resolve) => addTimer(resolve, options.interval, 0));
    }
  }

  /**
   * @param {boolean} holds
   * @param {string} words
   * @param {unknown[]} expected
   * @param {string} [subject]
   */
  #judge(holds, words, expected, subject) {
    const { assertFn, soft, softMode } = this.#config;
    const passed = holds !== this.#isNegated;
    if (passed && assertFn === assert) return; // Messages are slow to make.
    const claim = `${this.#isNegated ? 'not ' : ''}${words} ${expected.map(shown).join(', ')}`.trimEnd();
    assertFn(passed, `${this.#title ? `${this.#title}: ` : ''}expected ${subject ?? shown(this.#value)} ${claim}`, soft, softMode);
  }
}

/** The environment takes precedence over the script. */
function environment() {
  const softMode = Reflect.get(globalThis, '__ENV').K6_TESTING_SOFT_MODE?.toLowerCase();
  if (softMode === undefined) return {};
  if (softMode === 'fail' || softMode === 'throw') return { softMode };
  throw new Error(`invalid K6_TESTING_SOFT_MODE "${softMode}": expected fail or throw`);
}

/**
 * Each call starts from the defaults.
 * @param {Partial<Config>} [given]
 */
function configure(given) {
  const defaults = { timeout: 5000, interval: 100, colorize: true, display: 'pretty', soft: false, softMode: 'fail' };
  const config = { ...defaults, assertFn: assert, ...given, ...environment() };
  /** @param {Config} used */
  const expectWith = (used) => (/** @type {unknown} */ value, /** @type {string | undefined} */ title) =>
    new Expectation(value, used, title);
  const soft = expectWith({ ...config, soft: true });
  return Object.assign(expectWith(config), { soft, configure, config: { ...config } });
}

const COLORS = ['black', 'red', 'green', 'yellow', 'blue', 'magenta', 'cyan', 'white'];
/** The ANSI code of each color. @type {Record<string, number>} */
const COLOR_CODES = { reset: 0, darkGrey: 90 };
COLORS.forEach((color, index) => {
  COLOR_CODES[color] = 30 + index;
  COLOR_CODES[`bright${color[0].toUpperCase()}${color.slice(1)}`] = 90 + index;
});

/** @type {(text: string, color: string) => string} */
const colorize = (text, color) => `\x1b[${COLOR_CODES[color] ?? 0}m${text}\x1b[0m`;

module.exports = () => ({
  AssertionError: AssertionFailedError,
  FunkBrokenChainException,
  colorize,
  describe,
  expect: configure(),
  // This is the name of `describe` in early versions of the library `functional`.
  test: describe,
});
