// `k6/execution`.
'use strict';
const { my, strictlyInRun } = require('../vu.js');

/**
 * @param {string} name
 * @param {unknown} value
 */
function tagValue(name, value) {
  if (['string', 'number', 'boolean', 'bigint'].includes(typeof value)) return String(value);
  throw new TypeError(`the value of "${name}" must be a string, a number or a boolean`);
}

/** @type {Record<string, any>} */
const tags = new Proxy({}, {
  get: (target, name) => (typeof name === 'string' ? host.tag(name) : undefined) ?? Reflect.get(target, name),
  set: (_, name, value) => (host.setTag(String(name), tagValue(String(name), value)), true),
  deleteProperty: (_, name) => (host.setTag(String(name), undefined), true),
  has: (_, name) => host.tag(String(name)) !== undefined,
  ownKeys: () => host.tagNames(),
  getOwnPropertyDescriptor(_, name) {
    const value = host.tag(String(name));
    return value === undefined ? undefined : { value, enumerable: true, configurable: true, writable: true };
  },
});

/** @type {ProxyHandler<Record<string, string>>} */
const METADATA = {
  set(target, name, given) {
    const value = tagValue(String(name), given);
    host.setMetadata(String(name), value);
    return Reflect.set(target, name, value);
  },
  deleteProperty: (target, name) => (host.setMetadata(String(name), undefined), Reflect.deleteProperty(target, name)),
};

/**
 * An object whose members are computed when they are read.
 * @template {Record<string, () => unknown>} T
 * @param {T} getters
 * @param {() => void} [check] Throws where k6 does not have the object.
 * @returns {{ [K in keyof T]: ReturnType<T[K]> }}
 */
function live(getters, check) {
  /** @param {() => unknown} get */
  const checked = (get) => (check ? () => (check(), get()) : get);
  const fields = Object.entries(getters).map(([name, get]) => [name, { enumerable: true, get: checked(get) }]);
  return /** @type {any} */ (Object.defineProperties({}, Object.fromEntries(fields)));
}

function inScenario() {
  if ((!my().runs || host.place.vu() === 0) && host.meets('ScenarioContext')) {
    throw new Error('exec.scenario is only available in an iteration');
  }
}

const scenario = live({
  name: () => host.scenario().name,
  executor: () => host.scenario().executor,
  startTime: () => host.scenario().startTime,
  progress: () => host.scenario().progress,
  iterationInInstance: () => host.place.iterationInInstance(),
  iterationInTest: () => host.place.iterationInTest(),
}, inScenario);
const instance = live({
  currentTestRunDuration: () => host.instance().milliseconds,
  iterationsCompleted: () => host.instance().completed,
  iterationsInterrupted: () => host.instance().interrupted,
  vusActive: () => host.instance().active,
  vusInitialized: () => host.instance().initialized,
}, () => strictlyInRun('exec.instance'));
const metrics = live({ tags: () => tags, metadata: () => (my().metadata ??= new Proxy({}, METADATA)) });
const vu = live({
  idInInstance: () => host.place.vu(),
  idInTest: () => host.place.vuInTest(),
  iterationInInstance: () => host.place.iteration(),
  iterationInScenario: () => host.place.iteration(),
  tags: () => tags,
  metrics: () => metrics,
}, () => strictlyInRun('exec.vu'));

/** @type {(why?: unknown) => never} */
const abort = (why) => host.abort(why === undefined ? 'test aborted' : `test aborted: ${why}`);
/** @type {(why?: unknown) => void} */
const fail = (why) => host.failTest(why === undefined ? '' : String(why));

function shownOptions() {
  const options = JSON.parse(host.options());
  for (const name of host.followsK6 ? [] : ['vus', 'iterations', 'duration', 'stages']) {
    let value = options[name];
    if (value === null || value === undefined) continue;
    const get = () => (host.meets('ShownOptions'), value);
    Object.defineProperty(options, name, { get, set(other) { value = other; } });
  }
  return options;
}

const test = live({
  abort: () => abort,
  fail: () => fail,
  // The init code does not see the final ones.
  options: () => (my().runs ? (my().options ??= shownOptions()) : shownOptions()),
});

module.exports = { instance, scenario, test, vu };
