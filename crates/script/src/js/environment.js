// `__ENV`.
'use strict';

/** Variables that the client had, and that did not travel with the test. */
const withheld = new Set(host.withheld);

/**
 * Ends the test if the script asks for one of them: with a default in its place, load could go to the wrong host.
 * @param {Record<string, string>} values
 * @param {string | symbol} name
 */
function ask(values, name) {
  if (typeof name !== 'string' || !withheld.has(name) || Object.hasOwn(values, name)) return;
  const why = `the variable ${name} is set on the client, but did not travel with the test`;
  host.abort(`${host.caller()}${why}; pass it with -e ${name}=VALUE`);
}

/** @type {ProxyHandler<Record<string, string>>} */
const GUARD = {
  get: (values, name) => (ask(values, name), Reflect.get(values, name)),
  has: (values, name) => (ask(values, name), Reflect.has(values, name)),
  getOwnPropertyDescriptor: (values, name) => (ask(values, name), Reflect.getOwnPropertyDescriptor(values, name)),
  // As in k6, values are text.
  set: (values, name, value) => Reflect.set(values, name, String(value)),
  ownKeys(values) {
    for (const name of host.likelyWithheld) ask(values, name);
    if (withheld.size > 0) host.warn('on a cluster, `__ENV` lists only the variables that the script names; pass others with -e');
    return Reflect.ownKeys(values);
  },
};

/** @type {WeakMap<object, Record<string, string>>} */
const guarded = new WeakMap();

/**
 * The value of `__ENV`. Reading a plain object is faster, and does for a script that only reads variables by name.
 * @param {Record<string, string>} values
 */
function environment(values) {
  if (!host.guardsEnvironment) return values;
  const proxy = new Proxy(values, GUARD);
  guarded.set(proxy, values);
  return proxy;
}

/** Adds the `env` of the VU's scenario. As in k6, the init code does not see it, nor does a reference that it kept. */
function enterScenario() {
  const [own, global] = [host.scenarioEnvironment(), /** @type {any} */ (globalThis)];
  if (own) global.__ENV = environment({ ...(guarded.get(global.__ENV) ?? global.__ENV), ...JSON.parse(own) });
}

module.exports = { environment, enterScenario };
