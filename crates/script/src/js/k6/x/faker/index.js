// `k6/x/faker`. It has the common methods of the extension, with other dictionaries.
'use strict';
const { Random } = require('./random.js');

/** @typedef {import('./random.js').Generators} Generators */

/** @type {Record<string, Generators>} */
const CATEGORIES = {
  ...require('./basics.js'),
  ...require('./people.js'),
  ...require('./payment.js'),
  ...require('./time.js'),
  internet: require('./internet.js').internet,
};
CATEGORIES.zen = Object.assign({}, ...Object.values(CATEGORIES));
// These categories exist, so that a call of one of their methods gets a clear error.
const EMPTY = 'animal app beer book car celebrity emoji error food game hacker hipster language minecraft movie product';
for (const name of EMPTY.split(' ')) CATEGORIES[name] = {};

/**
 * @param {InstanceType<typeof Random>} random
 * @param {string} category
 * @param {string} method
 * @param {unknown[]} values
 */
function generate(random, category, method, values) {
  const generators = CATEGORIES[category];
  if (Object.hasOwn(generators, method)) return generators[method](random, ...values);

  const known = category === 'zen' ? '' : Object.keys(generators).join(', ');
  const advice = known ? `\`${category}\` has ${known}` : 'pick from your own list with strings.randomString()';
  throw new Error(`k6/x/faker: ${category}.${method}() is not supported; ${advice}`);
}

/**
 * @param {InstanceType<typeof Random>} random
 * @param {string} category
 */
function methodsOf(random, category) {
  return new Proxy({}, {
    get(target, method) {
      // The language itself looks for these members.
      if (typeof method === 'symbol' || method in target || method === 'then' || method === 'toJSON') return Reflect.get(target, method);
      return (/** @type {unknown[]} */ ...values) => generate(random, category, method, values);
    },
  });
}

class Faker {
  /** @param {unknown} [seed] Without one, or with 0, each instance has its own values. */
  constructor(seed) {
    const random = new Random(Math.trunc(Number(seed)) || 0);
    for (const category of Object.keys(CATEGORIES)) Reflect.set(this, category, methodsOf(random, category));
    /** @type {(method: unknown, ...values: unknown[]) => unknown} */
    this.call = (method, ...values) => generate(random, 'zen', String(method), values);
  }
}

// The default export is an instance, and each VU has its own.
module.exports = () => ({ ...new Faker(Reflect.get(globalThis, '__ENV')?.XK6_FAKER_SEED), Faker });
