'use strict';
const k6 = require('../k6/index.js');
const execution = require('../k6/execution.js');
const { my } = require('../vu.js');
const { fresh } = require('../files.js');
const { describeWith, isJson } = require('./k6-testing.js');

// Chai, where each assertion is a check too.
const newChai = () => {
  const chai = fresh('chai/index.js');
  const { util, Assertion, AssertionError } = chai;
  const cut = (text) => {
    const length = my().chai.truncateVariableThreshold;
    return text.length > length ? `${text.slice(0, length)}...` : text;
  };
  Assertion.prototype.assert = function (holds, words, opposite, expected, _, showDiff) {
    const passed = util.test(this, arguments);
    const { aggregateChecks, logFailures, exitOnError } = my().chai;
    const given = util.flag(this, 'negate') ? opposite : words;
    const template = String((typeof given === 'function' ? given() : given) || '').replace(/ but /g, ' ');
    const name = util.flag(this, 'message');
    const filled = (subject, actual, shown) => template.replace(/#\{(this|act|exp)\}/g, (_, what) => (what === 'this' ? subject : what === 'act' ? actual : shown));
    const actual = util.getActual(this, arguments);
    const exact = () => `${name && !aggregateChecks ? `${name}: ` : ''}${filled(...[util.flag(this, 'object'), actual, expected].map((value) => cut(util.objDisplay(value))))}`;
    // One check for all values, unless the script wants one for each.
    k6.check(null, { [aggregateChecks ? cut(filled(name || '${this}', '${actual}', util.objDisplay(expected))) : exact()]: passed });
    if (passed) return;
    const message = cut(exact());
    if (logFailures) host.log(2, message);
    if (exitOnError) execution.test.abort(message);
    throw new AssertionError(message, { showDiff: showDiff !== false, actual, expected, operator: util.getOperator(this, arguments) });
  };
  Assertion.addMethod('validJsonBody', function () {
    const passed = isJson(util.flag(this, 'object'));
    k6.check(null, { 'has valid json body': passed });
    if (!passed) throw new AssertionError('has valid json body');
  });
  return chai;
};
let sharedChai;
// VUs share one Chai; who extends it gets one of its own.
const chaiOfVu = () => {
  const shared = (sharedChai = sharedChai || newChai());
  let chai = shared;
  const own = () => (chai === shared ? (chai = newChai()) : chai);
  const config = (my().chai = { truncateVariableThreshold: 100, truncateMsgThreshold: 300, aggregateChecks: true, logFailures: false, exitOnError: false });
  for (const name in chai.config) {
    Object.defineProperty(config, name, { enumerable: true, get: () => chai.config[name], set: (value) => (own().config[name] = value) });
  }
  const expect = (value, message) => chai.expect(value, message);
  expect.fail = (...given) => chai.expect.fail(...given);
  const describe = describeWith((error) => error instanceof chai.AssertionError || error instanceof shared.AssertionError);
  const all = { ...chai, config, describe, expect };
  all.use = (plugin) => (own().use(plugin), all);
  all.chai = all;
  return all;
};

module.exports = chaiOfVu;
