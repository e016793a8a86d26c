// The module `hyperscale/NAME` of each protocol of test files. A call takes the keys of a step.
'use strict';
const { my, inInit, inRun } = require('./vu.js');
const { atEnd, promised } = require('./loop.js');
const { isBytes, milliseconds } = require('./values.js');

/** @typedef {[name: string, kind: 0 | 1 | 2 | 3, isTime: boolean]} Metric As `host.metric()` takes it. */
/** @typedef {(answer: Pick<HostAnswer, 'values'>, tags?: HostTags) => void} Measure */
/** @typedef {{ name: string, keys: string[], required: string[], files: string[], metrics: Metric[] }} Spec */
/** @typedef {Spec & { duration: number, failed: number, measure: Measure }} Metered */
/** @typedef {{ timeout?: unknown, tags?: HostTags }} Params */

/**
 * Declares the metrics of a protocol, so that thresholds can name them. The result records those of an answer.
 * @param {Metric[]} metrics
 * @returns {Measure}
 */
function measure(metrics) {
  const known = new Map(metrics.map((it) => [it[0], { id: host.metric(...it), factor: it[2] ? 1e3 : 1 }]));
  return ({ values = [] }, tags) => {
    for (const [name, value] of values) {
      const metric = known.get(name);
      if (metric) host.record(metric.id, value * metric.factor, tags);
    }
  };
}

/**
 * @param {Metered} spec
 * @param {HostTags} tags
 * @param {HostAnswer} answer
 */
function response(spec, tags, answer) {
  const { error = '', isMistake, isUnreadable, status = 0, headers, took } = answer;
  if (isMistake) throw new Error(error);
  spec.measure(answer, tags);
  for (const [id, name, value] of answer.provisional ?? []) {
    const own = { group: my().group, ...tags };
    atEnd(id, () => spec.measure({ values: [[name, value]] }, own));
  }
  host.record(spec.duration, took, tags);
  host.record(spec.failed, Number(error !== ''), tags);
  const json = () => JSON.parse(typeof answer.body === 'string' ? answer.body : host.text(answer.body));
  const made = {
    ok: error === '',
    error,
    status,
    body: isUnreadable ? null : (answer.body ?? null),
    headers: host.headers(headers),
    timings: { duration: took },
    json,
  };
  return isUnreadable ? Object.defineProperty(made, 'body', { get: () => answer.body, enumerable: false }) : made;
}

/** @type {(value: any, name: string) => void} Keys travel as JSON, which would turn these into `{}` and `null`. */
function refuseLossy(value, name) {
  if (isBytes(value)) throw new TypeError(`\`${name}\` cannot have bytes; pass them as text, such as base64`);
  if (name === 'params' && typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`\`${name}\` cannot have ${value}`);
  if (typeof value === 'object' && value && !value.toJSON) for (const part of Object.values(value)) refuseLossy(part, name);
}

/**
 * @param {Metered} spec
 * @param {Record<string, unknown>} fixed
 * @param {Record<string, HostFile[]>} files
 */
function client(spec, fixed, files) {
  /** @type {(keys?: object, params?: Params) => HostCall} */
  const step = (keys, params) => {
    inRun(`a call of ${spec.name}`);
    const all = { ...fixed, ...keys };
    if (isBytes(all.send) && spec.keys.includes('base64') && all.base64 === undefined) {
      all.base64 = host.b64encode(all.send, 'std');
      delete all.send;
    }
    for (const name of Object.keys(all)) {
      refuseLossy(all[name], name);
      if (spec.files.includes(name)) throw new Error(`\`${name}\` names files: pass it to with() in the init context`);
      if (!spec.keys.includes(name))
        throw new Error(`${spec.name} has no key \`${name}\`: use ${spec.keys.join(', ')}`);
    }
    const missing = spec.required.find((name) => all[name] === undefined && !(name in files));
    if (missing) throw new Error(`a call of ${spec.name} needs \`${missing}\``);
    const timeout = params?.timeout === undefined ? undefined : milliseconds(params.timeout, 'timeout');
    return { protocol: spec.name, keys: all, files, timeout };
  };
  return {
    /** @type {(keys?: object, params?: Params) => object} */
    call: (keys, params) => response(spec, params?.tags, host.call(step(keys, params))),
    /** @type {(keys?: object, params?: Params) => Promise<object>} */
    async asyncCall(keys, params) {
      const tags = { group: my().group, ...params?.tags };
      return response(spec, tags, await promised((id) => host.start(id, step(keys, params))));
    },
    /**
     * A client whose calls all have these keys.
     * @param {Record<string, unknown>} keys
     * @returns {object}
     */
    with(keys) {
      const [more, carried] = [{ ...fixed, ...keys }, { ...files }];
      for (const name of spec.files.filter((name) => name in more)) {
        inInit(`\`${name}\`, which names files,`);
        carried[name] = [more[name]].flat().map((path) => [String(path), host.carry(['.', ''], String(path)).key]);
        delete more[name];
      }
      return client(spec, more, carried);
    },
  };
}

/** @param {Spec} spec */
function of(spec) {
  const duration = host.metric(`${spec.name}_call_duration`, 3, true);
  const failed = host.metric(`${spec.name}_call_failed`, 2, false);
  return client({ ...spec, duration, failed, measure: measure(spec.metrics) }, {}, {});
}

module.exports = { of, measure };
