'use strict';
const http = require('../k6/http/index.js');
const execution = require('../k6/execution.js');
const { my } = require('../vu.js');

const traceHeader = (propagator, isSampled) => {
  // The first bytes say that k6 made the trace, and when.
  const trace = `dc0718${(BigInt(Date.now()) * 1000000n).toString(16).padStart(16, '0')}${host.random(5)}`;
  if (propagator === 'w3c') return { traceparent: `00-${trace}-${host.random(8)}-0${isSampled}` };
  return { 'uber-trace-id': `${trace}:${host.random(4)}:0:${isSampled}` };
};
const baggage = (url, params) => {
  const name = (params && params.tags && params.tags.name) || (url && url.name) || url;
  return { baggage: `k6.test_run_id=${globalThis.__ENV.K6_CLOUDRUN_TEST_RUN_ID}, k6.scenario=${execution.scenario.name}, k6.name=${name}` };
};
// The functions of `k6/http`, with a header more. Only that for Tempo is told how to pass traces on.
class Client {
  constructor(options) { this.configure(options); }
  configure({ propagator, sampling = 1 } = {}) {
    if (propagator !== undefined && propagator !== 'w3c' && propagator !== 'jaeger') throw new Error(`unknown propagator: ${propagator}`);
    const isSampled = () => (Math.random() < sampling ? 1 : 0);
    const header = propagator ? () => traceHeader(propagator, isSampled()) : baggage;
    Object.defineProperty(this, 'paramsOf', { configurable: true, value: (url, params) => ({ ...params, headers: { ...(params && params.headers), ...header(url, params) } }) });
  }
  request(method, url, body, params) { return http.request(method, url, body, this.paramsOf(url, params)); }
  async asyncRequest(method, url, body, params) { return http.asyncRequest(method, url, body, this.paramsOf(url, params)); }
}
const VERBS = { get: 'GET', head: 'HEAD', post: 'POST', put: 'PUT', patch: 'PATCH', del: 'DELETE', options: 'OPTIONS' };
for (const [name, method] of Object.entries(VERBS)) {
  const hasBody = method !== 'GET' && method !== 'HEAD';
  const value = function (url, ...rest) { return this.request(method, url, ...(hasBody ? rest : [null, ...rest])); };
  Object.defineProperty(Client.prototype, name, { value, writable: true, configurable: true });
}
const instrumentHTTP = (options) => {
  const client = new Client(options);
  const own = my().http || {};
  for (const name of ['request', 'asyncRequest', ...Object.keys(VERBS)]) own[name] = (...given) => client[name](...given);
};
const instrumentation = { instrumentHTTP, Client };

module.exports = instrumentation;
