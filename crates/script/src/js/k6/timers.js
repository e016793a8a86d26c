// `k6/timers`, whose functions are also globals.
'use strict';
const { addTimer, clearTimer } = require('../loop.js');

/** @type {(repeats: boolean) => (work: Function, ms?: unknown, ...values: unknown[]) => number} */
const timer = (repeats) => (work, ms, ...values) => {
  if (typeof work !== 'function') throw new TypeError('a timer needs a function to call');
  const wait = Math.max(0, Number(ms) || 0);
  return addTimer(work, wait, repeats ? Math.max(1, wait) : 0, values);
};

/** @param {unknown} id */
const clear = (id) => clearTimer(Number(id));

module.exports = { setTimeout: timer(false), clearTimeout: clear, setInterval: timer(true), clearInterval: clear };
