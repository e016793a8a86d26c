'use strict';
const k6 = require('../k6/index.js');
const execution = require('../k6/execution.js');

const same = (a, b) => {
  if (Object.is(a, b)) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  const keys = Object.keys(a);
  return Array.isArray(a) === Array.isArray(b) && keys.length === Object.keys(b).length && keys.every((key) => same(a[key], b[key]));
};
const text = (value) => (typeof value === 'function' ? value.name || 'function' : JSON.stringify(value) ?? String(value));
class AssertionError extends Error {
  constructor(message) {
    super(message);
    this.name = 'AssertionError';
  }
}
const thrown = (work, expected) => {
  try {
    work();
  } catch (error) {
    return expected === undefined || (expected instanceof RegExp ? expected.test(error.message) : typeof expected === 'string' ? String(error.message).includes(expected) : error instanceof expected);
  }
  return false;
};
const conditions = {
  toBe: [(a, b) => Object.is(a, b), 'to be'],
  toEqual: [same, 'to equal'],
  toStrictEqual: [same, 'to equal'],
  toBeTruthy: [(a) => !!a, 'to be truthy'],
  toBeFalsy: [(a) => !a, 'to be falsy'],
  toBeNull: [(a) => a === null, 'to be null'],
  toBeUndefined: [(a) => a === undefined, 'to be undefined'],
  toBeDefined: [(a) => a !== undefined, 'to be defined'],
  toBeNaN: [(a) => Number.isNaN(a), 'to be NaN'],
  toBeGreaterThan: [(a, b) => a > b, 'to be greater than'],
  toBeGreaterThanOrEqual: [(a, b) => a >= b, 'to be at least'],
  toBeLessThan: [(a, b) => a < b, 'to be less than'],
  toBeLessThanOrEqual: [(a, b) => a <= b, 'to be at most'],
  toBeCloseTo: [(a, b, digits = 2) => Math.abs(a - b) < 10 ** -digits / 2, 'to be close to'],
  toBeInstanceOf: [(a, b) => a instanceof b, 'to be an instance of'],
  toContain: [(a, b) => (typeof a === 'string' ? a.includes(b) : [...a].includes(b)), 'to contain'],
  toContainEqual: [(a, b) => [...a].some((one) => same(one, b)), 'to contain one that equals'],
  toHaveLength: [(a, b) => a.length === b, 'to have the length'],
  toHaveProperty: [(a, path, ...b) => {
    const found = String(path).split(/[.[\]]+/).filter((key) => key !== '').reduce((value, key) => (value === null || value === undefined ? undefined : value[key]), a);
    return found !== undefined && (b.length === 0 || same(found, b[0]));
  }, 'to have the property'],
  toMatch: [(a, b) => (b instanceof RegExp ? b.test(a) : String(a).includes(b)), 'to match'],
  toThrow: [thrown, 'to throw'],
};
const matchers = (value, isNot, message, onFailure) => {
  const all = {};
  for (const name in conditions) {
    const [holds, words] = conditions[name];
    all[name] = (...expected) => {
      if (holds(value, ...expected) !== isNot) return;
      onFailure(`${message ? `${message}: ` : ''}expected ${text(value)} ${isNot ? 'not ' : ''}${words}${expected.length > 0 ? ` ${expected.map(text).join(', ')}` : ''}`);
    };
  }
  return all;
};
// A failure ends the whole test; a soft one lets it run, and fail at its end.
const configured = (config) => {
  const hard = (message) => execution.test.abort(message);
  const soft = (message) => {
    if (config.softMode === 'throw') throw new AssertionError(message);
    host.failTest(message);
  };
  const expectWith = (onFailure) => (value, message) => ({ ...matchers(value, false, message, onFailure), not: matchers(value, true, message, onFailure) });
  return Object.assign(expectWith(config.soft ? soft : hard), { soft: expectWith(soft), configure: (given) => configured({ ...config, ...given }), config });
};
const expect = configured({ timeout: 5000, interval: 100, soft: false, softMode: 'fail', colorize: false, display: 'inline' });

// Runs a part of a test. What `isFailure` says of an exception was told before.
const describeWith = (isFailure) => (name, work) => {
  let passed = true;
  k6.group(name, () => {
    try {
      work();
    } catch (error) {
      passed = false;
      if (isFailure(error)) return;
      host.log(3, `describe("${name}") ended early and counts as failed: ${error}`);
      k6.check(null, { [`Exception raised "${error}"`.replace(/::/g, ':')]: false });
    }
  });
  return passed;
};

// The library `expect`, which came before: chains of conditions, each with a check.
class Chain {
  constructor(value) { this.value = value; }
  as(name) { this.name = name; return this; }
  and(value) { return new Chain(value); }
  judge(passed, words) {
    k6.check(null, { [`${this.name ?? this.value} ${words}`.replace(/::/g, ':')]: passed });
    if (!passed) throw new AssertionError(`${this.name ?? this.value} ${words}`);
    return this;
  }
  toEqual(other) {
    const passed = this.value === other;
    return this.judge(passed, this.name === undefined ? `is ${other}` : `is ${this.value}.${passed ? '' : ` Expected '${other}'`}`);
  }
  toBeGreaterThan(other) { return this.judge(this.value > other, `is greater than ${other}`); }
  toBeGreaterThanOrEqual(other) { return this.judge(this.value >= other, `is greater or equal to ${other}`); }
  toBeLessThan(other) { return this.judge(this.value < other, `is less than ${other}`); }
  toBeLessThanOrEqual(other) { return this.judge(this.value <= other, `is less or equal to ${other}`); }
  toBeBetween(from, to) { return this.judge(this.value >= from && this.value <= to, `is between ${from} - ${to}`); }
  toBeTruthy() { return this.judge(!!this.value, 'is truthy.'); }
  toHaveValidJson() {
    this.name = this.value.url;
    return this.judge(isJson(this.value), 'has valid json response');
  }
}
const isJson = (response) => {
  try {
    response.json();
    return true;
  } catch (error) {
    return false;
  }
};
const describeChains = describeWith((error) => error instanceof AssertionError);
const testing = { expect, AssertionError, describe: (name, work) => describeChains(name, () => work({ expect: (value) => new Chain(value) })) };

module.exports = { ...testing, describeWith, isJson };
