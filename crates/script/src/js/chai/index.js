// The interface of chai 4, on which k6chaijs builds. Messages of assertions are the names of checks.
'use strict';
const { assert } = require('./assert.js');
const { Assertion } = require('./assertion.js');
const config = require('./config.js');
const { AssertionError } = require('./errors.js');
const { should } = require('./should.js');
const util = require('./util.js');
const { expect, failOf } = require('./words.js');
require('./basics.js');
require('./amounts.js');
require('./contents.js');
require('./functions.js');

/** @type {Function[]} Unlike a `Set`, an array is copied for each VU that changes it. */
const plugins = [];

const chai = {
  // The version that scripts and plug-ins find in k6chaijs.
  version: '4.3.8',
  Assertion,
  AssertionError,
  assert,
  config,
  expect: Object.assign(expect, { fail: failOf('expect') }),
  should,
  Should: should,
  util,

  /**
   * Applies a plug-in, once.
   * @param {(chai: object, util: object) => void} plugin
   * @returns {object}
   */
  use(plugin) {
    if (plugins.includes(plugin)) return chai;
    plugin(chai, util);
    plugins.push(plugin);
    return chai;
  },
};

module.exports = chai;
