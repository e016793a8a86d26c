// The library `k6chaijs`: chai, where each assertion is a check, too.
'use strict';
const chai = /** @type {any} */ (require('../chai/index.js'));
const execution = require('../k6/execution.js');
const k6 = require('../k6/index.js');
const { my } = require('../vu.js');
const { describe, hasJson } = require('./testing/describe.js');

/** @param {string} text */
function cut(text) {
  const length = my().chai.truncateVariableThreshold;
  return text.length > length ? `${text.slice(0, length)}...` : text;
}

/**
 * @param {string} template
 * @param {string[]} values The subject, the actual value, and the expected one.
 */
const filled = (template, values) =>
  template.replace(/#\{(this|act|exp)\}/g, (_, what) => values[['this', 'act', 'exp'].indexOf(what)]);

const { util, Assertion, AssertionError } = chai;

/** @param {any[]} given The outcome, its message and that of its opposite, two values, and `showDiff`. */
Assertion.prototype.assert = function (...given) {
  const [, words, opposite, expected, , showDiff] = given;
  const passed = util.test(this, given);
  const { aggregateChecks, logFailures, exitOnError } = my().chai;
  const chosen = util.flag(this, 'negate') ? opposite : words;
  const plain = String((typeof chosen === 'function' ? chosen() : chosen) || '').replace(/ but /g, ' ');
  const template = util.flag(this, 'anonymizeMsgFunction')?.(plain) ?? plain;
  const name = util.flag(this, 'message');
  const actual = util.getActual(this, given);
  const exact = () => {
    const values = [util.flag(this, 'object'), actual, expected].map((value) => cut(util.objDisplay(value)));
    return (name && !aggregateChecks ? `${name}: ` : '') + filled(template, values);
  };
  const general = () => cut(filled(template, [name || '${this}', '${actual}', util.objDisplay(expected)]));
  // One check for all values, unless the script wants one for each.
  k6.check(null, { [aggregateChecks ? general() : exact()]: passed });
  if (passed) return;
  const message = cut(exact());
  if (logFailures) host.log(2, message);
  if (exitOnError) execution.test.abort(message);
  const operator = util.getOperator(this, given);
  throw new AssertionError(message, { showDiff: showDiff !== false, actual, expected, operator });
};

/** @this {unknown} */
function validJsonBody() {
  const name = 'has valid json body';
  if (!k6.check(null, { [name]: hasJson(util.flag(this, 'object')) })) throw new AssertionError(name);
}
Assertion.addMethod('validJsonBody', validJsonBody);

/**
 * Keeps the subject out of the names of checks and out of messages.
 * @this {unknown}
 */
function anonymize(rewrite = (/** @type {string} */ template) => template.replaceAll('#{this}', '<anonymized>')) {
  util.flag(this, 'anonymizeMsgFunction', rewrite);
}
Assertion.addMethod('anonymize', anonymize);

const sharedConfig = chai.config;
/** @param {unknown} error */
const isRecorded = (error) => error instanceof AssertionError;
/** @type {(name: string, work: () => void) => boolean} */
const describeWithChai = (name, work) => describe(name, work, isRecorded);

module.exports = () => {
  const config = {
    truncateVariableThreshold: 100,
    truncateMsgThreshold: 300,
    aggregateChecks: true,
    logFailures: false,
    exitOnError: false,
  };
  my().chai = config;
  for (const name in sharedConfig) {
    const set = (/** @type {unknown} */ value) => (sharedConfig[name] = value);
    Object.defineProperty(config, name, { enumerable: true, get: () => sharedConfig[name], set });
  }
  const all = {
    ...chai,
    config,
    describe: describeWithChai,
    /** @param {unknown} plugin */
    use(plugin) {
      chai.use(plugin);
      return all;
    },
  };
  all.chai = all;
  return all;
};
