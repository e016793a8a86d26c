// The `assert` style, in terms of `expect`: `assert.isAbove(a, b)` is `expect(a).above(b)`.
'use strict';
const { flag } = require('./assertion.js');
const { inspect } = require('./inspect.js');
const { Claim, expect, failOf } = require('./words.js');

/** @typedef {import('./assertion.js').Chain} Chain */

/** @type {any} */
const assert = (/** @type {any} */ holds, /** @type {string} */ message) => {
  expect(null).assert(holds, message, '[ negation message unavailable ]');
};

/**
 * Defines functions that take a subject, arguments, and a message.
 * @param {string} names Synonyms, separated by spaces; after a `|`, those of the opposite.
 * @param {number} count Number of arguments between the subject and the message.
 * @param {(chain: Chain, ...given: any[]) => any} judge
 */
function define(names, count, judge) {
  names.split('|').forEach((synonyms, isOpposite) => {
    for (const name of synonyms.match(/\w+/g) ?? []) {
      assert[name] = (/** @type {any} */ subject, /** @type {any[]} */ ...given) => {
        const chain = expect(subject, given[count]);
        judge(isOpposite ? chain.not : chain, ...Array.from({ length: count }, (_, at) => given[at]));
      };
    }
  });
}

/**
 * Names, a chain, and the number of arguments of its last word; with 0, that word is not called.
 * @type {[string, string, number][]}
 */
const CHAINS = [
  ['isOk ok | isNotOk notOk', 'ok', 0],
  ['isTrue', 'true', 0],
  ['isFalse', 'false', 0],
  ['isNaN | isNotNaN', 'NaN', 0],
  ['exists | notExists', 'exist', 0],
  ['isFinite', 'finite', 0],
  ['isEmpty empty | isNotEmpty notEmpty', 'empty', 0],
  ['isExtensible extensible | isNotExtensible notExtensible', 'extensible', 0],
  ['isSealed sealed | isNotSealed notSealed', 'sealed', 0],
  ['isFrozen frozen | isNotFrozen notFrozen', 'frozen', 0],
  ['strictEqual | notStrictEqual', 'equal', 1],
  ['deepEqual deepStrictEqual | notDeepEqual', 'eql', 1],
  ['isAbove', 'above', 1],
  ['isAtLeast', 'least', 1],
  ['isBelow', 'below', 1],
  ['isAtMost', 'most', 1],
  ['closeTo approximately', 'closeTo', 2],
  ['typeOf | notTypeOf', 'a', 1],
  ['instanceOf | notInstanceOf', 'instanceOf', 1],
  ['match | notMatch', 'match', 1],
  ['lengthOf', 'lengthOf', 1],
  ['oneOf', 'oneOf', 1],
];

/** @type {(word: string) => string} */
const capitalized = (word) => word[0].toUpperCase() + word.slice(1);
/** @type {(words: string[]) => string} */
const withOpposite = ([first, ...rest]) => {
  const name = first + rest.map(capitalized).join('');
  return `${name} | not${capitalized(name)}`;
};
for (const deep of [[], ['deep']]) {
  for (const place of [[], ['own'], ['nested']]) {
    const words = [...deep, ...place];
    CHAINS.push([withOpposite([...words, 'include']), [...words, 'include'].join('.'), 1]);
    CHAINS.push([withOpposite([...words, 'property', 'val']), [...words, 'property'].join('.'), 2]);
    if (deep.length === 0) CHAINS.push([withOpposite([...words, 'property']), [...words, 'property'].join('.'), 1]);
  }
  for (const start of ['same', 'include']) {
    for (const order of [[], ['ordered']]) {
      const words = [start, ...deep, ...order, 'members'];
      CHAINS.push([withOpposite(words), words.join('.'), 1]);
    }
  }
  const [keys, chain] = [`${deep.map(capitalized)}Keys`, [...deep, 'keys'].join('.')];
  CHAINS.push([`hasAny${keys} | doesNotHaveAny${keys}`, `any.${chain}`, 1]);
  CHAINS.push([`hasAll${keys} | doesNotHaveAll${keys}`, `all.${chain}`, 1]);
  CHAINS.push([`containsAll${keys}`, `contain.all.${chain}`, 1]);
}
for (const [names, path, count] of CHAINS) {
  const words = path.split('.');
  const last = words[words.length - 1];
  define(names, count, (start, ...given) => {
    const chain = words.slice(0, -1).reduce((chain, word) => chain[word], start);
    return count === 0 ? chain[last] : chain[last](...given);
  });
}

for (const type of ['Array', 'Boolean', 'Function', 'Number', 'Object', 'String'])
  define(`is${type} | isNot${type}`, 0, (chain) => chain.a(type));
for (const [names, value] of Object.entries({
  '| isNotTrue': true,
  '| isNotFalse': false,
  'isNull | isNotNull': null,
  'isUndefined | isDefined': undefined,
})) {
  define(names, 0, (chain) => chain.equal(value));
}
define('equal', 1, (chain, value) =>
  new Claim(chain).that(chain._obj == value, 'to equal #{exp}', 'to not equal #{act}', value, chain._obj, true),
);
define('notEqual', 1, (chain, value) =>
  new Claim(chain).that(chain._obj != value, 'to not equal #{exp}', 'to equal #{act}', value, chain._obj, true),
);
define('| doesNotThrow', 2, (chain, kind, text) => chain.throw(kind, text));

/** @type {(work: Function, kind?: any, text?: any, message?: string) => any} */
assert.throws =
  assert.throw =
  assert.Throw =
    (work, kind, text, message) => flag(expect(work, message).throw(kind, text), 'object');

/** @type {Record<string, (a: any, b: any) => boolean>} */
const OPERATORS = {
  '==': (a, b) => a == b,
  '===': (a, b) => a === b,
  '!=': (a, b) => a != b,
  '!==': (a, b) => a !== b,
  '<': (a, b) => a < b,
  '<=': (a, b) => a <= b,
  '>': (a, b) => a > b,
  '>=': (a, b) => a >= b,
};
define('operator', 2, (chain, operator, right) => {
  if (!Object.hasOwn(OPERATORS, operator)) throw new Claim(chain).misuse(`unknown operator ${inspect(operator)}`);
  const [left, relation] = [chain._obj, `be ${operator} ${inspect(right)}`];
  chain._obj = OPERATORS[operator](left, right);
  chain.assert(chain._obj, `expected ${inspect(left)} to ${relation}`, `expected ${inspect(left)} to not ${relation}`);
});

/**
 * Defines a function that takes work, a getter or an object and a name, perhaps an amount, and a message.
 * @param {string} name
 * @param {string} verb
 * @param {{ not?: boolean, by?: (chain: Chain) => Chain }} form
 */
function defineChange(name, verb, { not, by }) {
  assert[name] = (/** @type {any} */ work, /** @type {any} */ watched, /** @type {any[]} */ ...rest) => {
    const isGetter = typeof watched === 'function' && (by ? typeof rest[0] === 'number' : rest.length < 2);
    const key = isGetter ? null : rest.shift();
    const start = expect(work, rest[by ? 1 : 0]);
    const chain = (not ? start.not : start)[verb](watched, key);
    return by ? by(chain).by(rest[0]) : chain;
  };
}
for (const verb of ['change', 'increase', 'decrease']) {
  defineChange(`${verb}s`, verb, {});
  defineChange(`doesNot${capitalized(verb)}`, verb, { not: true });
  defineChange(`${verb}sBy`, verb, { by: (chain) => chain });
  defineChange(`${verb}sButNotBy`, verb, { by: (chain) => chain.not });
}
defineChange('doesNotDecreaseBy', 'decrease', { not: true, by: (chain) => chain });

assert.fail = failOf('assert');
assert.ifError = (/** @type {any} */ value) => {
  if (value) throw value;
};

module.exports = { assert };
