// `k6`.
'use strict';
const { my, strictlyInRun } = require('../vu.js');
const { AsyncFunction, isAsync, text, warnOnce } = require('../values.js');

// `build/check.c` implements it.
const check = host.newCheck(host.check, AsyncFunction, host.checkTags);

/**
 * @template T
 * @param {unknown} name
 * @param {() => T} work
 */
function group(name, work) {
  if (typeof work !== 'function') throw new TypeError('group() needs a function');
  if (isAsync(work)) throw new TypeError('the function of a group must be synchronous: await outside of group()');
  strictlyInRun('group()');
  const own = text(name);
  if (own.includes('::')) throw new Error(`invalid group name "${own}": "::" separates nested groups`);
  const vu = my();
  const outer = vu.group;
  const path = `${outer}::${own}`;
  const since = host.enter(path);
  vu.group = path;
  try {
    return work();
  } finally {
    vu.group = outer;
    host.leave(outer, since);
  }
}

/**
 * @param {unknown} [why]
 * @returns {never}
 */
function fail(why) {
  throw new Error(text(why));
}

/** @param {unknown} seconds */
function sleep(seconds) {
  if (typeof seconds === 'number') {
    host.sleep(seconds || 0);
    return;
  }

  if (typeof seconds === 'string' && Number.isNaN(Number(seconds))) {
    warnOnce(`sleep('${seconds}') does not wait: pass a number of seconds, as in sleep(1)`);
  }
  host.sleep(Number(seconds) || 0);
}

/** @param {unknown} seed */
const randomSeed = (seed) => host.randomSeed(Math.trunc(Number(seed)) || 0);

module.exports = { check, fail, group, randomSeed, sleep };
