// The libraries `http-instrumentation-tempo` and `-pyroscope`: the functions of `k6/http`, with further headers.
'use strict';
const execution = require('../k6/execution.js');
const sharedHttp = require('../k6/http/index.js');
const { my } = require('../vu.js');

/** @typedef {Record<string, any>} Params */
/** @typedef {(method: string, url: any, body?: unknown, params?: Params) => any} Send */
/** @typedef {(url: any, body: unknown, params: Params | undefined) => Params} MakeHeaders */
/** @typedef {{ propagator: string, sampling?: number }} Tracing */

const VERBS = { get: 'GET', head: 'HEAD', post: 'POST', put: 'PUT', patch: 'PATCH', del: 'DELETE', options: 'OPTIONS' };

/** @type {Map<string, (trace: string, sampled: number) => Params>} */
const PROPAGATORS = new Map();
PROPAGATORS.set('w3c', (trace, sampled) => ({ traceparent: `00-${trace}-${host.random(8)}-0${sampled}` }));
PROPAGATORS.set('jaeger', (trace, sampled) => ({ 'uber-trace-id': `${trace}:${host.random(4)}:0:${sampled}` }));

/** The prefix marks a trace of k6. The time in nanoseconds follows. */
const newTraceId = () => `dc0718${(BigInt(Date.now()) * 1000000n).toString(16).padStart(16, '0')}${host.random(5)}`;

/** @type {MakeHeaders} */
function baggage(url, _, params) {
  const run = Reflect.get(globalThis, '__ENV').K6_CLOUDRUN_TEST_RUN_ID;
  const name = params?.tags?.name || url?.name || url;
  return { baggage: `k6.test_run_id=${run}, k6.scenario=${execution.scenario.name}, k6.name=${name}` };
}

/**
 * The VU's own copy has the changes of other libraries.
 * @returns {any}
 */
const http = () => (my().http ??= { ...sharedHttp });

class Client {
  #request;
  #asyncRequest;
  /** @type {((trace: string) => Params) | undefined} */
  #traceHeaders;

  /**
   * @param {Tracing | MakeHeaders | null} [options] Tempo takes an object, Pyroscope a function or nothing.
   * @param {Send} [request]
   * @param {Send} [asyncRequest]
   */
  constructor(options, request = http().request, asyncRequest = http().asyncRequest) {
    this.#request = request;
    this.#asyncRequest = asyncRequest;
    this.generateHeaders = typeof options === 'function' ? options : baggage;
    if (options && typeof options === 'object') this.configure(options);
  }

  /** @param {Tracing} options */
  configure({ propagator, sampling = 1 }) {
    const headers = PROPAGATORS.get(propagator);
    if (!headers) throw new Error(`unknown propagator "${propagator}": expected w3c or jaeger`);
    if (sampling < 0 || sampling > 1) throw new RangeError(`invalid sampling rate ${sampling}: expected 0 to 1`);
    this.#traceHeaders = (trace) => headers(trace, Number(Math.random() < sampling));
  }

  /**
   * @param {Send} send
   * @param {Parameters<Send>} request
   */
  #send(send, [method, url, body = null, params]) {
    const headers = { ...params?.headers };
    if (!this.#traceHeaders) {
      for (const [name, value] of Object.entries(this.generateHeaders(url, body, params))) {
        headers[name] = [headers[name] || [], value].flat().join();
      }
      return send(method, url, body, { ...params, headers });
    }
    const trace = newTraceId();
    const { metadata } = execution.vu.metrics;
    metadata.trace_id = trace;
    try {
      return send(method, url, body, { ...params, headers: { ...headers, ...this.#traceHeaders(trace) } });
    } finally {
      delete metadata.trace_id;
    }
  }

  /** @param {Parameters<Send>} request */
  request(...request) {
    return this.#send(this.#request, request);
  }

  /** @param {Parameters<Send>} request */
  async asyncRequest(...request) {
    return this.#send(this.#asyncRequest, request);
  }
}

for (const [name, method] of Object.entries(VERBS)) {
  /** @type {(this: Client, url: unknown, first?: any, second?: Params) => unknown} */
  const value = function (url, first, second) {
    const hasBody = method !== 'GET' && method !== 'HEAD';
    return hasBody ? this.request(method, url, first, second) : this.request(method, url, null, first);
  };
  Object.defineProperty(Client.prototype, name, { value, writable: true, configurable: true });
}

/**
 * Replaces the functions of the VU's `k6/http`.
 * @param {Tracing} [options]
 */
function instrumentHTTP(options) {
  const client = new Client(options);
  for (const name of ['request', 'asyncRequest', ...Object.keys(VERBS)]) {
    http()[name] = Reflect.get(client, name).bind(client);
  }
}

module.exports = { Client, instrumentHTTP };
