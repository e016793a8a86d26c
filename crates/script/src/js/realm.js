// What Rust calls in a realm: see `entry_points.rs`.
'use strict';
const { enterScenario } = require('./environment.js');
const { load } = require('./files.js');
const { my, enter, strictlyInInit } = require('./vu.js');
const { pump, reset } = require('./loop.js');
require('./globals/index.js');

/** @this {object} */
function itself() {
  return this;
}

/**
 * A built-in module. Each VU gets an object of its own, because scripts put their functions into it.
 * @param {string} name
 */
function builtin(name) {
  const exports = load(host.moduleFile(name));
  const members = typeof exports === 'function' ? exports() : exports;
  const made = Object.defineProperty({ ...members }, 'default', { get: itself });
  if (name === 'k6/http') my().http = made;
  return made;
}

/**
 * Prepares the VU for calls of the functions that the script exports.
 * @param {string} group
 * @param {boolean} hasLeftovers Whether the call before may have left timers or connections.
 */
function prepareCalls(group, hasLeftovers) {
  const vu = my();
  if (!vu.runs) enterScenario();
  vu.runs = true;
  vu.group = group;
  if (hasLeftovers) reset();
}

/** @type {(name: 'setup' | 'handleSummary', result: unknown) => string | undefined} */
const resultAsJson = (name, result) => load('results.js')[name](result);

/** @type {(root: number) => object} */
const sharedArgument = (root) => load('shared-json.js').viewOf(root);

const checkRequire = () => strictlyInInit('require()');
const takesDefaultMember = () => host.meets('CommonJsDefault');

module.exports = { builtin, checkRequire, enter, prepareCalls, pump, resultAsJson, sharedArgument, takesDefaultMember };
