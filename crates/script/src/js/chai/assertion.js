// A link in a chain such as `expect(x).to.not.equal(y)`, its flags, and the ways to add words to chains.
'use strict';
const config = require('./config.js');
const { deepEqual } = require('./equal.js');

/**
 * The words of a chain are added at run time, also by plug-ins. `assert(holds, message, negatedMessage,
 * expected, actual, showDiff)` comes from k6chaijs, which records a check with each call.
 * @typedef {any} Chain
 * @typedef {(this: Chain, ...given: any[]) => any} Body
 */

// These describe the subject, not the way in which it is compared.
const SUBJECT_FLAGS = ['object', 'message', 'ssfi', 'lockSsfi'];

/** @type {(chain: Chain) => Record<string, any>} */
const flagsOf = (chain) => (chain.__flags ??= Object.create(null));

/**
 * Reads a flag, or sets it if there is a value.
 * @type {(chain: Chain, name: string, ...value: any[]) => any}
 */
const flag = (chain, name, ...value) =>
  value.length === 0 ? flagsOf(chain)[name] : void (flagsOf(chain)[name] = value[0]);

/** @type {(from: Chain, to: Chain, withSubject?: boolean) => void} */
function transferFlags(from, to, withSubject = true) {
  const flags = flagsOf(to);
  for (const [name, value] of Object.entries(flagsOf(from))) {
    if (withSubject || !SUBJECT_FLAGS.includes(name)) flags[name] = value;
  }
}

/**
 * Makes unknown words throw: `expect(x).to.be.tru` must not pass.
 * @param {any} target
 * @param {string} [method] The name of the target, if it is a method that must be called.
 * @returns {any}
 */
function proxify(target, method) {
  if (!config.useProxy) return target;
  return new Proxy(target, {
    get(_, word) {
      if (word in target || typeof word === 'symbol' || word === '__flags' || config.proxyExcludedKeys.includes(word))
        return target[word];
      throw new Error(
        method
          ? `"${method}" must be called before ".${word}" can follow`
          : `chai has no assertion or chain word "${word}"`,
      );
    },
  });
}

/**
 * Makes `.length` after a method throw, where it would be the number of its parameters.
 * @type {(method: Function, name: string, isChainable?: boolean) => Function}
 */
const addLengthGuard = (method, name) =>
  Object.defineProperty(method, 'length', {
    get() {
      throw new Error(`".length" cannot follow "${name}": call "${name}", or use "lengthOf"`);
    },
  });

/**
 * Runs the body of a word. Unless it has a result, the chain continues with a copy of the flags.
 * @type {(chain: Chain, body: Body, given: any[]) => any}
 */
function step(chain, body, given) {
  const result = body.apply(chain, given);
  if (result !== undefined) return result;
  const next = new Assertion();
  Object.assign(flagsOf(next), flagsOf(chain));
  return next;
}

/** @type {(owner: any, name: string, body?: Body) => void} */
function addProperty(owner, name, body = () => {}) {
  Object.defineProperty(owner, name, {
    configurable: true,
    get() {
      return step(this, body, []);
    },
  });
}

/** @type {(name: string, body: Body) => Function} */
const methodOf = (name, body) =>
  addLengthGuard(
    /** @type {Body} */
    function (...given) {
      return step(this, body, given);
    },
    name,
  );

/** @type {(owner: any, name: string, body: Body) => void} */
function addMethod(owner, name, body) {
  const value = proxify(methodOf(name, body), name);
  Object.defineProperty(owner, name, { value, configurable: true, enumerable: true, writable: true });
}

/**
 * Adds a word that can be called, and can also be followed by other words: `a('string')`, `a.string('x')`.
 * @type {(owner: any, name: string, method: Body, chainingBehavior?: Body) => void}
 */
function addChainableMethod(owner, name, method, chainingBehavior) {
  const parts = { method, chainingBehavior: chainingBehavior ?? (() => {}) };
  (owner.__methods ??= {})[name] = parts;
  Object.defineProperty(owner, name, {
    configurable: true,
    get() {
      parts.chainingBehavior.call(this);
      const { call, apply } = Function.prototype;
      const word = Object.assign(methodOf(name, parts.method), { call, apply, __flags: Object.create(null) });
      transferFlags(this, word);
      return proxify(Object.setPrototypeOf(word, Object.getPrototypeOf(this)));
    },
  });
}

/** @typedef {(previous: Body) => Body} Wrap */

/** @type {(owner: any, name: string, wrap: Wrap) => void} */
function overwriteProperty(owner, name, wrap) {
  const previous = Object.getOwnPropertyDescriptor(owner, name)?.get ?? (() => {});
  addProperty(owner, name, function () {
    return wrap(previous).call(this);
  });
}

/** @type {(owner: any, name: string, wrap: Wrap) => void} */
function overwriteMethod(owner, name, wrap) {
  const missing = () => {
    throw new Error(`chai had no method "${name}" before it was overwritten`);
  };
  const previous = typeof owner[name] === 'function' ? owner[name] : missing;
  addMethod(owner, name, function (...given) {
    return wrap(previous).apply(this, given);
  });
}

/** @type {(owner: any, name: string, wrapMethod: Wrap, wrapChaining: Wrap) => void} */
function overwriteChainableMethod(owner, name, wrapMethod, wrapChaining) {
  const parts = owner.__methods[name];
  for (const [part, wrap] of Object.entries({ method: wrapMethod, chainingBehavior: wrapChaining })) {
    const previous = parts[part];
    parts[part] = /** @type {Body} */ function (...given) {
      return step(this, wrap(previous), given);
    };
  }
}

class Assertion {
  /**
   * @param {any} [object] The subject.
   * @param {string} [message] The name of the subject in messages.
   * @param {Function} [ssfi] Only kept for plug-ins that read it, like `lockSsfi`.
   * @param {boolean} [lockSsfi]
   */
  constructor(object, message, ssfi = Assertion, lockSsfi = undefined) {
    Object.assign(flagsOf(this), { object, message, ssfi, lockSsfi, eql: config.deepEqual ?? deepEqual });
    return proxify(this);
  }

  get _obj() {
    return flag(this, 'object');
  }

  set _obj(value) {
    flag(this, 'object', value);
  }
}

const extenders = {
  addProperty,
  addMethod,
  addChainableMethod,
  overwriteProperty,
  overwriteMethod,
  overwriteChainableMethod,
};
for (const [name, extend] of Object.entries(extenders)) {
  /** @type {(...given: any[]) => void} */
  const bound = (...given) => Reflect.apply(extend, null, [Assertion.prototype, ...given]);
  Reflect.set(Assertion, name, bound);
}
for (const name of /** @type {const} */ (['includeStack', 'showDiff'])) {
  Object.defineProperty(Assertion, name, {
    get: () => config[name],
    set(value) {
      config[name] = value;
    },
  });
}

module.exports = { Assertion, flag, flagsOf, transferFlags, proxify, addLengthGuard, extenders };
