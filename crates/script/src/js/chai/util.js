// The helpers that plug-ins get as `chai.util`. `given` is the list of arguments of `chain.assert()`.
'use strict';
const { flag, transferFlags, proxify, addLengthGuard, extenders } = require('./assertion.js');
const config = require('./config.js');
const { deepEqual } = require('./equal.js');
const { checkError } = require('./errors.js');
const { inspect, display, compareByInspect } = require('./inspect.js');
const { typeOf, kindOf, nameOf, withArticle, symbolsOf, keysOf, hasProperty, followPath } = require('./values.js');
const { Claim } = require('./words.js');

/**
 * @template T
 * @typedef {(chain: import('./assertion.js').Chain, given: ArrayLike<any>) => T} Reader
 */

/** @type {Reader<string>} */
function templateOf(chain, given) {
  const template = given[flag(chain, 'negate') ? 2 : 1];
  return (typeof template === 'function' ? template() : template) || '';
}

/** @type {Reader<any>} */
const getActual = (chain, given) => (given.length > 4 ? given[4] : flag(chain, 'object'));

module.exports = {
  ...extenders,
  addLengthGuard,
  checkError,
  compareByInspect,
  eql: deepEqual,
  flag,
  getActual,
  getName: nameOf,
  getOwnEnumerableProperties: keysOf,
  getOwnEnumerablePropertySymbols: symbolsOf,
  getPathInfo: followPath,
  hasProperty,
  inspect,
  isNaN: Number.isNaN,
  isProxyEnabled: () => config.useProxy,
  objDisplay: display,
  proxify,
  transferFlags,
  type: typeOf,

  /** @type {Reader<any>} */
  test: (chain, given) => (flag(chain, 'negate') ? !given[0] : given[0]),

  /** @type {Reader<string>} */
  getMessage(chain, given) {
    /** @type {Record<string, any>} */
    const values = { this: flag(chain, 'object'), act: getActual(chain, given), exp: given[3] };
    const text = templateOf(chain, given).replace(/#\{(this|act|exp)\}/g, (_, name) => display(values[name]));
    return flag(chain, 'message') ? `${flag(chain, 'message')}: ${text}` : text;
  },

  /**
   * The name of the closest function of Node's `assert`, which test runners show.
   * @type {Reader<string | undefined>}
   */
  getOperator(chain, given) {
    if (flag(chain, 'operator')) return flag(chain, 'operator');
    const template = templateOf(chain, given);
    if (!template || /\shave\s/.test(template)) return undefined;
    const names = /^(Array|Object|function)$/.test(typeOf(given[3]))
      ? ['deepStrictEqual', 'notDeepStrictEqual']
      : ['strictEqual', 'notStrictEqual'];
    return names[Number(/\snot\s/.test(template))];
  },

  /** @type {(chain: import('./assertion.js').Chain, types: string[]) => void} */
  expectTypes(chain, types) {
    const claim = new Claim(chain);
    const [kinds, kind] = [types.map((type) => type.toLowerCase()), kindOf(claim.subject)];
    if (!kinds.includes(kind))
      throw claim.misuse(`expected ${kinds.map(withArticle).join(' or ')}, found ${withArticle(kind)}`);
  },
};
