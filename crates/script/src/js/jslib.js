// Libraries that scripts import from https://jslib.k6.io and the like, written anew for this project: they are
// there without a network.
(function (tools) {
  'use strict';
  const { host, k6, http, execution, milliseconds, my, SharedArray } = tools;
  // Makes a library from the files of its folder, which are compiled once a realm.
  const compiled = {};
  const library = (folder) => {
    const modules = {};
    const require = (file) => {
      const path = folder + file.slice('.'.length);
      if (!modules[path]) (compiled[path] ??= host.library(path))((modules[path] = {}), require, host);
      return modules[path].exports;
    };
    return require('./index.js');
  };

  // ---- k6-utils ----
  const share = (count) => Math.random() * count;
  const randomIntBetween = (least, most) => Math.floor(least + share(1 + most - least));
  const randomItem = (items) => items[Math.trunc(share(items.length))];
  const randomString = (length, charset = 'abcdefghijklmnopqrstuvwxyz') => {
    let text = '';
    for (let left = length; left > 0; left--) text += charset[Math.floor(Math.random() * charset.length)];
    return text;
  };
  const uuidv4 = () => globalThis.crypto.randomUUID();
  const findBetween = (content, left, right, repeat = false) => {
    const found = [];
    let at = 0;
    for (;;) {
      const start = content.indexOf(left, at);
      const end = start < 0 ? -1 : content.indexOf(right, start + left.length);
      if (end < 0) break;
      found.push(content.slice(start + left.length, end));
      if (!repeat) return found[0];
      at = end + right.length;
    }
    return repeat ? found : null;
  };
  // A sixth of the time to the first target and back to none, the rest in equal parts along the curve.
  const normalDistributionStages = (maxVus, durationSeconds, numberOfStages = 10) => {
    const curve = Array.from({ length: numberOfStages + 1 }, (_, at) => Math.exp(-(((4 * at) / numberOfStages - 2) ** 2) / 2));
    const peak = Math.max(...curve);
    const edge = `${Math.ceil(durationSeconds / 6)}s`;
    const inner = `${Math.ceil((durationSeconds * 2) / 3 / numberOfStages)}s`;
    const stages = curve.map((height, at) => ({ duration: at === 0 ? edge : inner, target: Math.round((maxVus * height) / peak) }));
    return [...stages, { duration: edge, target: 0 }];
  };
  const currentStages = () => {
    const scenario = execution.test.options.scenarios[execution.scenario.name];
    if (!scenario || !scenario.stages) throw new Error('only ramping-vus and ramping-arrival-rate have stages');
    return scenario.stages;
  };
  const getCurrentStageIndex = () => {
    const stages = currentStages();
    let left = Date.now() - execution.scenario.startTime;
    const index = stages.findIndex((stage) => (left -= milliseconds(stage.duration, 'duration')) < 0);
    return index < 0 ? stages.length - 1 : index;
  };
  const tagWithCurrentStageIndex = () => {
    execution.vu.tags.stage = getCurrentStageIndex();
  };
  const tagWithCurrentStageProfile = () => {
    const stages = currentStages();
    const index = getCurrentStageIndex();
    const before = index > 0 ? stages[index - 1].target : 0;
    const { target } = stages[index];
    execution.vu.tags.stage_profile = target > before ? 'ramp-up' : target < before ? 'ramp-down' : 'steady';
  };
  // Unlike that of `k6`, it takes promises.
  const asyncCheck = (value, sets, tags) => {
    const waiting = [];
    const done = {};
    for (const name in sets) {
      const result = typeof sets[name] === 'function' ? sets[name](value) : sets[name];
      if (result && typeof result.then === 'function') waiting.push(result.then((passed) => (done[name] = !!passed)));
      else done[name] = !!result;
    }
    if (waiting.length === 0) return k6.check(value, done, tags);
    return Promise.all(waiting).then(() => k6.check(value, done, tags));
  };
  const utils = {
    randomIntBetween, randomItem, randomString, uuidv4, findBetween, normalDistributionStages,
    parseDuration: (text) => milliseconds(text, 'duration'),
    getCurrentStageIndex, tagWithCurrentStageIndex, tagWithCurrentStageProfile, check: asyncCheck,
  };

  // ---- k6-summary ----
  const rounded = (value, digits) => String(Number(value.toFixed(digits)));
  // Milliseconds in the units that `summaryTimeUnit` can ask for.
  const FIXED_UNITS = new Map([['s', ['s', (ms) => ms / 1e3]], ['ms', ['ms', (ms) => ms]], ['us', ['µs', (ms) => ms * 1e3]]]);
  // 1h2m3s from a minute on; below that, the largest unit of which there is at least one.
  const duration = (ms, unit) => {
    const fixed = FIXED_UNITS.get(unit);
    if (fixed) return fixed[1](ms).toFixed(2) + fixed[0];
    if (ms >= 6e4) {
      const parts = [[ms / 36e5, 'h'], [(ms / 6e4) % 60, 'm'], [(ms / 1e3) % 60, 's']];
      return parts.slice(ms >= 36e5 ? 0 : 1).map(([count, name]) => Math.floor(count) + name).join('');
    }
    const fitting = [...FIXED_UNITS.values()].find(([, convert]) => convert(ms) >= 1);
    if (fitting) return rounded(fitting[1](ms), 2) + fitting[0];
    return ms ? `${Math.trunc(ms * 1e6)}ns` : '0s';
  };
  // Decimal prefixes, and at least two digits: 5 B, 1.5 kB, 15 kB.
  const bytes = (count) => {
    let [value, prefix] = [count, ''];
    for (const larger of 'kMGTP') {
      if (value >= 1e3) [value, prefix] = [value / 1e3, larger];
    }
    const digits = value >= 10 ? value.toFixed(0) : prefix ? value.toFixed(1) : rounded(value, 2);
    return `${digits} ${prefix}B`;
  };
  // Cut off, not rounded: 100.00% means all. The addend keeps 0.349 from becoming 34.89%.
  const percentage = (part) => `${(Math.trunc(part * 1e4 + 1e-9) / 100).toFixed(2)}%`;
  const FORMATS = new Map([['data', bytes], ['time', duration]]);
  const humanizeValue = (value, { type, contains }, unit) => {
    const format = type === 'rate' ? percentage : FORMATS.get(contains);
    return format ? format(value, unit) : rounded(value, 6);
  };
  const columnsOf = (metric, stats, unit) => {
    const { type, values } = metric;
    const shown = (value) => humanizeValue(value, metric, unit);
    if (type === 'trend') return stats.map((stat) => `${stat}=${shown(values[stat] ?? 0)}`);
    if (type === 'rate') return [shown(values.rate), `${values.passes} out of ${values.passes + values.fails}`];
    if (type === 'gauge') return [shown(values.value), `min=${shown(values.min)}`, `max=${shown(values.max)}`];
    return [shown(values.count), `${metric.contains === 'data' ? shown(values.rate) : rounded(values.rate, 6)}/s`];
  };
  const SECTIONS = [
    ['HTTP', /^http_/],
    ['WEBSOCKET', /^ws_/],
    ['GRPC', /^grpc_/],
    ['EXECUTION', /^(iteration|vus|dropped_iterations)/],
    ['NETWORK', /^data_/],
  ];
  const IN_FULL_ONLY = /^(http_req_(blocked|connecting|receiving|sending|tls_handshaking|waiting)|group_duration)$/;
  const textSummary = (data, given = {}) => {
    const { indent = ' ', enableColors = false, isFull = false } = given;
    const paint = (code) => (text) => (enableColors ? `\x1b[${code}m${text}\x1b[0m` : text);
    const [green, red, faint, bold] = [paint(32), paint(31), paint(2), paint(1)];
    const mark = (ok) => (ok ? green('✓') : red('✗'));
    const options = data.options || {};
    const unit = options.summaryTimeUnit;
    const stats = options.summaryTrendStats || ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];
    const all = data.metrics || {};
    const base = (name) => name.split('{')[0];
    const names = Object.keys(all).sort((a, b) => (base(a) === base(b) ? (a < b ? -1 : 1) : base(a) < base(b) ? -1 : 1));
    const lines = [];

    const judged = names.filter((name) => all[name].thresholds && Object.keys(all[name].thresholds).length > 0);
    if (judged.length > 0) {
      lines.push(`${bold('█ THRESHOLDS')} `, '');
      for (const name of judged) {
        const metric = all[name];
        // A part stands below its metric, if that has thresholds, too.
        const isBelow = base(name) !== name && judged.includes(base(name));
        const left = isBelow ? '    ' : '  ';
        lines.push(`${left}${isBelow ? name.slice(base(name).length) : name}`);
        for (const [condition, { ok, value }] of Object.entries(metric.thresholds)) {
          const stat = /^\s*(p\([\d.]+\)|\w+)/.exec(condition)[1];
          const found = value ?? metric.values[stat];
          lines.push(`${left}${mark(ok)} '${condition}'${found === undefined ? '' : ` ${stat}=${humanizeValue(found, stat === 'count' ? { ...metric, type: 'counter' } : metric, unit)}`}`);
        }
        lines.push('');
      }
      lines.push('');
    }

    lines.push(`${bold('█ TOTAL RESULTS')} `, '');
    const groups = [];
    const collect = (group) => {
      groups.push(...(group.checks || []));
      (group.groups || []).forEach(collect);
    };
    if (data.root_group) collect(data.root_group);
    const total = all.checks && all.checks.values;
    if (total && total.passes + total.fails > 0) {
      const count = total.passes + total.fails;
      const seconds = ((data.state && data.state.testRunDurationMs) || 1) / 1e3;
      const percent = (part) => percentage(part / count);
      const rows = [['checks_total', String(count), `${rounded(count / seconds, 6)}/s`], ['checks_succeeded', percent(total.passes), `${total.passes} out of ${count}`], ['checks_failed', percent(total.fails), `${total.fails} out of ${count}`]];
      const width = Math.max(...rows.map((row) => row[1].length));
      for (const [name, first, second] of rows) lines.push(`  ${name}${faint('.'.repeat(35 - name.length))}: ${first.padEnd(width)} ${second}`);
      lines.push('');
      for (const { name, passes, fails } of groups) {
        lines.push(`  ${mark(fails === 0)} ${name}`);
        if (fails > 0) lines.push(`    ↳  ${Math.floor((passes / (passes + fails)) * 100)}% — ✓ ${passes} / ✗ ${fails}`);
      }
      lines.push('');
    }

    const shownNames = names.filter((name) => base(name) !== 'checks' && (isFull || !IN_FULL_ONLY.test(name)));
    const columns = new Map(shownNames.map((name) => [name, columnsOf(all[name], stats, unit)]));
    const widths = { trend: [], other: [] };
    for (const name of shownNames) {
      const of = all[name].type === 'trend' ? widths.trend : widths.other;
      columns.get(name).forEach((text, at) => (of[at] = Math.max(of[at] || 0, text.length)));
    }
    const label = (name) => {
      const sub = name.slice(base(name).length);
      return sub ? `  { ${sub.slice(1, -1)} }` : name;
    };
    const dots = Math.max(32, ...shownNames.map((name) => label(name).length)) + 3;
    const of = (name) => SECTIONS.findIndex(([, pattern]) => pattern.test(name));
    for (const [title, at] of [['CUSTOM', -1], ...SECTIONS.map(([title], at) => [title, at])]) {
      const chosen = shownNames.filter((name) => of(name) === at);
      if (chosen.length === 0) continue;
      lines.push(`  ${bold(title)}`);
      for (const name of chosen) {
        const width = all[name].type === 'trend' ? widths.trend : widths.other;
        const values = columns.get(name).map((text, at) => text.padEnd(width[at])).join(' ').trimEnd();
        lines.push(`  ${label(name)}${faint('.'.repeat(dots - label(name).length))}: ${values}`);
      }
      lines.push('');
    }
    return lines.map((line) => (line ? indent + indent + line : line)).join('\n') + '\n';
  };
  const xml = (text) => String(text).replace(/[<>&'"]/g, (c) => `&#${c.charCodeAt(0)};`);
  const jUnit = (data, { name = 'k6 thresholds' } = {}) => {
    const cases = [];
    let failures = 0;
    for (const [metric, { thresholds }] of Object.entries(data.metrics)) {
      for (const [condition, { ok }] of Object.entries(thresholds || {})) {
        if (!ok) failures++;
        const title = xml(`${metric} - ${condition}`);
        cases.push(ok ? `<testcase name="${title}" />` : `<testcase name="${title}"><failure message="failed" /></testcase>`);
      }
    }
    return `<?xml version="1.0"?>\n<testsuites tests="${cases.length}" failures="${failures}">\n<testsuite name="${xml(name)}" tests="${cases.length}" failures="${failures}">${cases.join('\n')}\n</testsuite>\n</testsuites>`;
  };
  const summary = { textSummary, jUnit, humanizeValue };

  // ---- k6-reporter ----
  const htmlReport = (data, { title = 'k6 results' } = {}) => {
    const stats = ['avg', 'min', 'med', 'max', 'p(90)', 'p(95)'];
    const rows = Object.entries(data.metrics)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, metric]) => {
        const failed = Object.values(metric.thresholds || {}).some(({ ok }) => !ok);
        const cells = columnsOf(metric, stats).map((text) => `<td>${xml(text)}</td>`);
        return `<tr${failed ? ' class="failed"' : ''}><th>${xml(name)}</th>${cells.join('')}</tr>`;
      });
    const checks = [];
    const collect = (group) => {
      for (const { path, passes, fails } of group.checks || []) checks.push(`<tr${fails ? ' class="failed"' : ''}><th>${xml(path)}</th><td>${passes}</td><td>${fails}</td></tr>`);
      (group.groups || []).forEach(collect);
    };
    if (data.root_group) collect(data.root_group);
    const style = 'body{font:15px system-ui;margin:2rem;color-scheme:light dark}table{border-collapse:collapse;margin:1rem 0}th,td{padding:.3rem .8rem;text-align:left;border-bottom:1px solid #8884}.failed th{color:#d33}';
    return `<!doctype html><html lang="en"><meta charset="utf-8"><title>${xml(title)}</title><style>${style}</style><h1>${xml(title)}</h1><h2>Metrics</h2><table>${rows.join('\n')}</table><h2>Checks</h2><table><tr><th>Check</th><th>Passed</th><th>Failed</th></tr>${checks.join('\n')}</table></html>`;
  };

  // ---- url ----
  const decoded = (text) => {
    try {
      return decodeURIComponent(text.replace(/\+/g, ' '));
    } catch (error) {
      return text;
    }
  };
  const encoded = (text) => encodeURIComponent(text).replace(/%20/g, '+').replace(/[!'()~]/g, (c) => '%' + c.charCodeAt(0).toString(16).toUpperCase());
  class URLSearchParams {
    constructor(init = '') {
      this.pairs = [];
      if (typeof init === 'string') {
        for (const part of init.replace(/^\?/, '').split('&')) {
          if (!part) continue;
          const at = part.indexOf('=');
          this.pairs.push(at < 0 ? [decoded(part), ''] : [decoded(part.slice(0, at)), decoded(part.slice(at + 1))]);
        }
      } else {
        const entries = typeof init[Symbol.iterator] === 'function' ? init : Object.entries(init);
        for (const [name, value] of entries) this.pairs.push([String(name), String(value)]);
      }
      Object.defineProperty(this, 'changed', { value: () => {}, writable: true });
    }
    append(name, value) { this.pairs.push([String(name), String(value)]); this.changed(); }
    delete(name) { this.pairs = this.pairs.filter(([known]) => known !== name); this.changed(); }
    get(name) { const found = this.pairs.find(([known]) => known === name); return found ? found[1] : null; }
    getAll(name) { return this.pairs.filter(([known]) => known === name).map(([, value]) => value); }
    has(name) { return this.pairs.some(([known]) => known === name); }
    set(name, value) {
      const at = this.pairs.findIndex(([known]) => known === name);
      if (at < 0) this.pairs.push([String(name), String(value)]);
      else this.pairs = this.pairs.filter(([known], index) => known !== name || index === at).map((pair) => (pair[0] === name ? [pair[0], String(value)] : pair));
      this.changed();
    }
    sort() { this.pairs.sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0)); this.changed(); }
    forEach(work) { for (const [name, value] of this.pairs) work(value, name, this); }
    keys() { return this.pairs.map(([name]) => name)[Symbol.iterator](); }
    values() { return this.pairs.map(([, value]) => value)[Symbol.iterator](); }
    entries() { return this.pairs.map((pair) => [...pair])[Symbol.iterator](); }
    [Symbol.iterator]() { return this.entries(); }
    toString() { return this.pairs.map(([name, value]) => `${encoded(name)}=${encoded(value)}`).join('&'); }
  }
  // Scripts assign the parts of a URL with or without their first character.
  const after = (sign, part) => (String(part) === '' || String(part).startsWith(sign) ? part : sign + part);
  class URL {
    constructor(text, base) {
      const parts = host.parseUrl(String(text), base === undefined ? undefined : String(base));
      if (!parts) throw new TypeError(`Invalid URL: ${text}`);
      [this.protocol, this.username, this.password, this.hostname, this.port, this.pathname, this.search, this.hash] = parts;
      const params = new URLSearchParams(this.search);
      params.changed = () => {
        const query = params.toString();
        this.search = query ? `?${query}` : '';
      };
      Object.defineProperty(this, 'searchParams', { value: params, enumerable: true });
    }
    get host() { return this.port ? `${this.hostname}:${this.port}` : this.hostname; }
    get origin() { return `${this.protocol}//${this.host}`; }
    get href() {
      const user = this.username ? `${this.username}${this.password ? `:${this.password}` : ''}@` : '';
      return `${this.protocol}//${user}${this.host}${after('/', this.pathname)}${after('?', this.search)}${after('#', this.hash)}`;
    }
    toString() { return this.href; }
    toJSON() { return this.href; }
  }

  // ---- httpx ----
  class Request {
    constructor(method, url, body = null, params = {}) { Object.assign(this, { method, url, body, params }); }
  }
  class Httpx {
    constructor({ baseURL = '', headers = {}, tags = {}, timeout, ...defaults } = {}) {
      Object.assign(this, { baseURL, headers: { ...headers }, tags: { ...tags }, timeout, defaults });
    }
    setBaseUrl(url) { this.baseURL = url; }
    addHeader(name, value) { this.headers[name] = value; }
    addHeaders(headers) { Object.assign(this.headers, headers); }
    clearHeader(name) { delete this.headers[name]; }
    addTag(name, value) { this.tags[name] = value; }
    addTags(tags) { Object.assign(this.tags, tags); }
    clearTag(name) { delete this.tags[name]; }
    paramsOf(params) {
      const merged = { ...this.defaults, ...params, headers: { ...this.headers, ...(params && params.headers) }, tags: { ...this.tags, ...(params && params.tags) } };
      if (this.timeout !== undefined && merged.timeout === undefined) merged.timeout = this.timeout;
      return merged;
    }
    urlOf(url) { return typeof url !== 'string' || /^https?:/.test(url) ? url : this.baseURL + url; }
    request(method, url, body, params) { return http.request(method, this.urlOf(url), body, this.paramsOf(params)); }
    async asyncRequest(method, url, body, params) { return http.asyncRequest(method, this.urlOf(url), body, this.paramsOf(params)); }
    batch(requests, params = {}) {
      const all = requests.map(({ method, url, body, params: own = {} }) => {
        const merged = { ...params, ...own, headers: { ...params.headers, ...own.headers }, tags: { ...params.tags, ...own.tags } };
        return { method, url: this.urlOf(url), body, params: this.paramsOf(merged) };
      });
      return http.batch(all);
    }
  }
  const httpx = { Httpx, Request };
  for (const name of ['Get', 'Head', 'Post', 'Put', 'Patch', 'Delete', 'Connect', 'Options', 'Trace']) {
    const method = name.toUpperCase();
    httpx[name] = class extends Request {
      constructor(url, body, params) { super(method, url, body, params); }
    };
    Object.assign(Httpx.prototype, {
      [name.toLowerCase()](url, body, params) { return this.request(method, url, body, params); },
      [`async${name}`](url, body, params) { return this.asyncRequest(method, url, body, params); },
    });
  }

  // ---- http-instrumentation-tempo and -pyroscope ----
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

  // ---- k6-testing ----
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

  // ---- k6chaijs ----
  // Chai, where each assertion is a check too.
  const newChai = () => {
    const chai = library('chai');
    const { util, Assertion, AssertionError } = chai;
    const cut = (text) => {
      const length = my().chai.truncateVariableThreshold;
      return text.length > length ? `${text.slice(0, length)}...` : text;
    };
    Assertion.prototype.assert = function (holds, words, opposite, expected, _, showDiff) {
      const passed = util.test(this, arguments);
      const { aggregateChecks, logFailures, exitOnError } = my().chai;
      const given = util.flag(this, 'negate') ? opposite : words;
      const template = String((typeof given === 'function' ? given() : given) || '').replace(/ but /g, ' ');
      const name = util.flag(this, 'message');
      const filled = (subject, actual, shown) => template.replace(/#\{(this|act|exp)\}/g, (_, what) => (what === 'this' ? subject : what === 'act' ? actual : shown));
      const actual = util.getActual(this, arguments);
      const exact = () => `${name && !aggregateChecks ? `${name}: ` : ''}${filled(...[util.flag(this, 'object'), actual, expected].map((value) => cut(util.objDisplay(value))))}`;
      // One check for all values, unless the script wants one for each.
      k6.check(null, { [aggregateChecks ? cut(filled(name || '${this}', '${actual}', util.objDisplay(expected))) : exact()]: passed });
      if (passed) return;
      const message = cut(exact());
      if (logFailures) host.log(2, message);
      if (exitOnError) execution.test.abort(message);
      throw new AssertionError(message, { showDiff: showDiff !== false, actual, expected, operator: util.getOperator(this, arguments) });
    };
    Assertion.addMethod('validJsonBody', function () {
      const passed = isJson(util.flag(this, 'object'));
      k6.check(null, { 'has valid json body': passed });
      if (!passed) throw new AssertionError('has valid json body');
    });
    return chai;
  };
  let sharedChai;
  // VUs share one Chai; who extends it gets one of its own.
  const chaiOfVu = () => {
    const shared = (sharedChai = sharedChai || newChai());
    let chai = shared;
    const own = () => (chai === shared ? (chai = newChai()) : chai);
    const config = (my().chai = { truncateVariableThreshold: 100, truncateMsgThreshold: 300, aggregateChecks: true, logFailures: false, exitOnError: false });
    for (const name in chai.config) {
      Object.defineProperty(config, name, { enumerable: true, get: () => chai.config[name], set: (value) => (own().config[name] = value) });
    }
    const expect = (value, message) => chai.expect(value, message);
    expect.fail = (...given) => chai.expect.fail(...given);
    const describe = describeWith((error) => error instanceof chai.AssertionError || error instanceof shared.AssertionError);
    const all = { ...chai, config, describe, expect };
    all.use = (plugin) => (own().use(plugin), all);
    all.chai = all;
    return all;
  };

  // ---- totp ----
  class TOTP {
    constructor(secret, digits = 6) {
      let [bits, count, bytes] = [0, 0, []];
      for (const c of String(secret).toUpperCase().replace(/[= ]/g, '')) {
        bits = ((bits << 5) | 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'.indexOf(c)) & 0xfff;
        count += 5;
        if (count >= 8) bytes.push((bits >> (count -= 8)) & 255);
      }
      Object.assign(this, { key: new Uint8Array(bytes), digits });
    }
    // A code is valid for so many seconds.
    async gen(step = 30) {
      const counter = new DataView(new ArrayBuffer(8));
      const count = Math.floor(Date.now() / 1e3 / step);
      if (Number.isFinite(count)) counter.setBigInt64(0, BigInt(count));
      const code = new DataView(host.hash('sha1', this.key, [counter.buffer], 'binary'));
      const number = code.getUint32(code.getUint8(19) & 15) & 0x7fffffff;
      return String(number % 10 ** this.digits).padStart(this.digits, '0');
    }
    async verify(code, step) { return (await this.gen(step)) === String(code); }
  }

  // ---- k6/experimental/fs, csv ----
  function* records(text, delimiter = ',', quote = '"') {
    let [row, field, isQuoted] = [[], '', false];
    for (let at = 0; at < text.length; at++) {
      const c = text[at];
      if (isQuoted) {
        if (c !== quote) field += c;
        else if (text[at + 1] === quote) field += text[++at];
        else isQuoted = false;
      } else if (c === quote && field === '') isQuoted = true;
      else if (c === delimiter) [field] = [(row.push(field), '')];
      else if (c === '\n' || c === '\r') {
        if (c === '\r' && text[at + 1] === '\n') at++;
        if (field !== '' || row.length > 0) yield [...row, field];
        [row, field] = [[], ''];
      } else field += c;
    }
    if (field !== '' || row.length > 0) yield [...row, field];
  }
  const SeekMode = { Start: 0, Current: 1, End: 2 };
  class File {
    constructor(path, bytes) {
      Object.assign(this, { path, at: 0 });
      Object.defineProperty(this, 'bytes', { value: new Uint8Array(bytes) });
    }
    async stat() { return { name: this.path.split('/').pop(), size: this.bytes.length }; }
    async read(buffer) {
      const part = this.bytes.subarray(this.at, this.at + buffer.length);
      buffer.set(part);
      this.at += part.length;
      return part.length === 0 ? null : part.length;
    }
    async seek(offset, from) {
      this.at = offset + (from === SeekMode.Start ? 0 : from === SeekMode.Current ? this.at : this.bytes.length);
      return this.at;
    }
  }
  const fs = {
    SeekMode,
    async open(path) {
      return new File(path, host.readFile(String(path)));
    },
  };
  function* rowsOf(file, { delimiter, skipFirstLine, fromLine = 0, toLine = Infinity, asObjects } = {}) {
    const first = Math.max(fromLine, skipFirstLine || asObjects ? 1 : 0);
    let [line, names] = [0];
    for (const row of records(host.text(file.bytes), delimiter || ',')) {
      if (line > toLine) return;
      names ??= row;
      if (line++ >= first) yield asObjects ? Object.fromEntries(names.map((name, at) => [name, row[at]])) : row;
    }
  }
  const csv = {
    async parse(file, options) {
      const all = () => [...rowsOf(file, options)];
      return my().runs ? all() : new SharedArray(JSON.stringify(['csv', file.path, options]), all);
    },
    Parser: class {
      constructor(file, options) {
        Object.defineProperty(this, 'rows', { value: rowsOf(file, options) });
      }
      async next() {
        const { done, value } = this.rows.next();
        return { done: !!done, value };
      }
    },
  };

  const form = {
    FormData: class {
      constructor() {
        this.boundary = `----${host.random(16)}`;
        this.parts = [];
      }
      append(name, value) {
        const isFile = value !== null && typeof value === 'object' && 'data' in value;
        const { data, filename, content_type } = isFile ? value : { data: String(value), content_type: 'text/plain' };
        this.parts.push(`--${this.boundary}\r\nContent-Disposition: form-data; name="${name}"`);
        if (filename) this.parts.push(`; filename="${filename.replaceAll('"', '%22')}"`);
        this.parts.push(`\r\nContent-Type: ${content_type || 'application/octet-stream'}\r\n\r\n`);
        this.parts.push(Array.isArray(data) ? new Uint8Array(data) : data, '\r\n');
      }
      body() { return host.bytes([...this.parts, `--${this.boundary}--\r\n`]); }
    },
  };

  let papaparse;
  return {
    'jslib/k6-utils': () => utils,
    'jslib/k6-summary': () => summary,
    'jslib/k6-reporter': () => ({ htmlReport }),
    'jslib/url': () => ({ URL, URLSearchParams }),
    'jslib/httpx': () => httpx,
    'jslib/k6-testing': () => testing,
    'jslib/k6chaijs': chaiOfVu,
    'jslib/formdata': () => form,
    'jslib/http-instrumentation': () => instrumentation,
    'jslib/papaparse': () => (papaparse = papaparse || library('papaparse')),
    'jslib/totp': () => ({ TOTP }),
    'k6/experimental/fs': () => fs,
    'k6/experimental/csv': () => csv,
  };
})
