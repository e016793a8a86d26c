// The modules that scripts import as `k6` and `k6/…`. One copy serves all VUs of a realm: what a VU has
// of its own lies behind a symbol of its own global object.
(function (host, jslib, html, talk, subtle) {
  'use strict';
  const OWN = Symbol('vu');
  const NONE = Object.freeze([]); // Most VUs never open a socket or a stream.
  const my = () => globalThis[OWN];
  const AsyncFunction = (async () => {}).constructor;
  const isAsync = (f) => f.constructor === AsyncFunction;
  const inRun = (what) => {
    if (!my().runs) throw new Error(`${what} is not available in the init context`);
  };
  const inInit = (what) => {
    if (my().runs) throw new Error(`${what} is only available in the init context`);
  };

  // ---- k6 ----
  function check(value, sets, tags) {
    if (sets === null || sets === undefined) throw new TypeError('check() needs an object with conditions');
    let all = true;
    // `for … in` would look at every prototype as well, which takes longer than the check.
    const names = Object.keys(sets);
    for (let at = 0; at < names.length; at++) {
      const name = names[at];
      const condition = sets[name];
      let passed = condition;
      if (typeof condition === 'function') {
        if (condition.constructor === AsyncFunction) {
          throw new TypeError('check() does not support async functions: await the value first');
        }
        try {
          passed = condition(value);
        } catch (error) {
          host.check(name, false, tags);
          throw error;
        }
      }
      passed = !!passed;
      host.check(name, passed, tags);
      if (!passed) all = false;
    }
    return all;
  }
  function group(name, work) {
    if (typeof work !== 'function') throw new TypeError('group() needs a function');
    if (isAsync(work)) throw new TypeError('the function of a group must be synchronous: await outside of group()');
    name = String(name);
    if (name.includes('::')) throw new Error(`invalid group name "${name}": "::" separates nested groups`);
    const vu = my();
    const outer = vu.group;
    vu.group = `${outer}::${name}`;
    const since = host.enter(vu.group);
    try {
      return work();
    } finally {
      vu.group = outer;
      host.leave(outer, since);
    }
  }
  const fail = (why) => {
    throw new Error(why);
  };
  let hasWarnedOfSleep = false;
  const sleep = (seconds) => {
    if (typeof seconds === 'string' && Number.isNaN(Number(seconds)) && !hasWarnedOfSleep) {
      hasWarnedOfSleep = true;
      host.log(2, `sleep('${seconds}') does not wait: pass a number of seconds, as in sleep(1)`);
    }
    host.sleep(Number(seconds) || 0);
  };
  const k6 = { check, group, fail, sleep, randomSeed: host.randomSeed };

  // ---- k6/http ----
  const timings = (duration, blocked, connecting, tls_handshaking, sending, waiting, receiving) =>
    ({ duration, blocked, looking_up: 0, connecting, tls_handshaking, sending, waiting, receiving });
  // QuickJS forgets the layout of an object with its last instance, and would rebuild it key by key each time.
  timings.layouts = Object.entries(timings()).map((_, at, all) => Object.fromEntries(all.slice(0, at + 1)));
  Object.defineProperty(host.response, 'timings', {
    enumerable: true,
    configurable: true,
    get() {
      return host.timings(this, timings);
    },
  });
  // Scripts read these in loops and change them, so each is made once. All fields can be assigned.
  const KEPT = ['body', 'headers', 'cookies', 'request'];
  for (const [name, { get }] of Object.entries(Object.getOwnPropertyDescriptors(host.response))) {
    if (!get) continue;
    const key = Symbol(name);
    Object.defineProperty(host.response, name, {
      get: KEPT.includes(name) ? function () { return (this[key] ??= get.call(this)); } : get,
      set(value) {
        Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
      },
    });
  }
  const [PARSED, parse] = [Symbol('json'), host.response.json];
  host.response.json = function (path) {
    return path === undefined || path === null ? (this[PARSED] ??= parse.call(this)) : parse.call(this, String(path));
  };
  class FileData {
    constructor(data, filename, type) {
      this.data = data;
      this.filename = filename === undefined ? String(Date.now() * 1e6) : filename;
      this.content_type = type === undefined ? 'application/octet-stream' : type;
    }
  }
  const isBytes = (value) => value instanceof ArrayBuffer || ArrayBuffer.isView(value);
  // As Go prints values, which is what k6 sends.
  const printed = (value) => {
    if (value === null || value === undefined) return '<nil>';
    if (Array.isArray(value)) return `[${value.map(printed).join(' ')}]`;
    if (typeof value === 'object') {
      return `map[${Object.keys(value).sort().map((key) => `${key}:${printed(value[key])}`).join(' ')}]`;
    }
    return String(value);
  };
  const escaped = (text) =>
    encodeURIComponent(text)
      .replace(/[!'()*]/g, (c) => '%' + c.charCodeAt(0).toString(16).toUpperCase())
      .replace(/%20/g, '+');
  const form = (fields) => {
    const pairs = [];
    for (const key of Object.keys(fields).sort()) {
      const value = fields[key];
      for (const one of Array.isArray(value) ? value : [value]) pairs.push(`${escaped(key)}=${escaped(printed(one))}`);
    }
    return pairs.join('&');
  };
  const oneLine = (text) => String(text).replace(/\r/g, '%0D').replace(/\n/g, '%0A');
  const quoted = (text) => oneLine(text).replace(/\\/g, '\\\\').replace(/"/g, '\\"');
  const multipart = (fields) => {
    const boundary = host.random(30);
    const parts = [];
    for (const key in fields) {
      const value = fields[key];
      parts.push(`--${boundary}\r\nContent-Disposition: form-data; name="${quoted(key)}"`);
      if (value instanceof FileData) {
        parts.push(`; filename="${quoted(value.filename)}"\r\nContent-Type: ${oneLine(value.content_type)}\r\n\r\n`, value.data);
      } else {
        parts.push('\r\n\r\n', printed(value));
      }
      parts.push('\r\n');
    }
    parts.push(`--${boundary}--\r\n`);
    return [parts, `multipart/form-data; boundary=${boundary}`];
  };
  // The body as text, bytes or a list of both, and the type that it implies.
  const bodyOf = (body) => {
    if (typeof body === 'string') return [body];
    if (body === null || body === undefined) return [undefined];
    if (isBytes(body)) return [body];
    if (typeof body !== 'object') return [String(body)];
    for (const key in body) if (body[key] instanceof FileData) return multipart(body);
    return [form(body), 'application/x-www-form-urlencoded'];
  };
  const milliseconds = (time, what) => {
    if (typeof time === 'number') return time;
    const read = host.milliseconds(String(time));
    if (read === undefined) throw new Error(`invalid ${what} ${JSON.stringify(time)}`);
    return read;
  };
  const named = (url) => (url !== null && typeof url === 'object' && 'url' in url ? url : null);

  // What the host reads: method, URL, body, parameters, and what these do not say.
  const prepared = (method, url, body, params) => {
    const given = named(url);
    const [content, type] = bodyOf(body);
    return [method, String(given ? given.url : url), content, params ?? undefined, [type, given ? given.name : undefined]];
  };
  // What most requests are needs none of the rest.
  const isPlain = (url, body) => typeof url === 'string' && (body === undefined || typeof body === 'string');
  const sent = (method, url, body, params) => host.fetch(...prepared(method, url, body, params));
  const verb = (method) => (url, body, params) =>
    isPlain(url, body) ? host.fetch(method, url, body, params, undefined) : sent(method, url, body, params);
  const request = (method, url, body, params) => sent(String(method), url, body, params);
  const asyncRequest = (method, url, body, params) => {
    inRun('making a request');
    return operation((id) => host.startFetch(id, prepared(String(method), url, body, params)));
  };
  const batch = (requests) => {
    if (requests === null || typeof requests !== 'object') throw new TypeError('http.batch() needs an array or an object');
    const keys = Object.keys(requests);
    const all = keys.map((key) => {
      const one = requests[key];
      if (Array.isArray(one)) return prepared(String(one[0]), one[1], one[2], one[3]);
      if (one !== null && typeof one === 'object' && !('clean_url' in one)) {
        const method = String(one.method || 'GET').toUpperCase();
        return prepared(method, one.url, method === 'GET' || method === 'HEAD' ? undefined : one.body, one.params);
      }
      return prepared('GET', one);
    });
    const answers = host.batch(all);
    if (Array.isArray(requests)) return answers;
    return Object.fromEntries(keys.map((key, at) => [key, answers[at]]));
  };
  const url = (texts, ...values) => {
    if (!Array.isArray(texts)) return { name: String(texts), url: String(texts), clean_url: String(texts) };
    const all = texts.reduce((sum, text, at) => sum + String(values[at - 1]) + text);
    return { name: texts.join('${}'), url: all, clean_url: all };
  };
  class CookieJar {
    constructor(of) {
      if (of !== OWN) Object.defineProperty(this, 'cookies', { value: host.newJar() });
    }
    cookiesForURL(url) {
      const found = {};
      for (const [name, value] of host.cookies(this.cookies, String(url))) (found[name] = found[name] || []).push(value.replace(/^"(.*)"$/, '$1'));
      return found;
    }
    set(url, name, value, options) {
      // As Go writes values that have a space or a comma.
      let cookie = /[ ,]/.test(value) ? `${name}="${value}"` : `${name}=${value}`;
      const { domain, path, expires, max_age, secure, http_only } = options || {};
      if (domain) cookie += `; Domain=${domain}`;
      if (path) cookie += `; Path=${path}`;
      if (expires) {
        const date = new Date(expires);
        if (Number.isNaN(date.getTime())) throw new Error(`invalid "expires" of a cookie: expected a date, found "${expires}"`);
        cookie += `; Expires=${date.toUTCString()}`;
      }
      if (max_age) cookie += `; Max-Age=${max_age}`;
      if (secure) cookie += '; Secure';
      if (http_only) cookie += '; HttpOnly';
      return host.setCookie(this.cookies, String(url), cookie);
    }
    clear(url) {
      host.clearCookies(this.cookies, String(url), undefined);
    }
    delete(url, name) {
      host.clearCookies(this.cookies, String(url), String(name));
    }
  }
  const expectedStatuses = (...statuses) => ({
    ranges: statuses.map((status) => {
      if (typeof status === 'number') return [status, status];
      if (status && status.min !== undefined && status.max !== undefined) return [status.min, status.max];
      throw new TypeError('expectedStatuses() needs statuses or { min, max }');
    }),
  });
  const http = {
    get: (url, params) =>
      typeof url === 'string' ? host.fetch('GET', url, undefined, params, undefined) : sent('GET', url, undefined, params),
    head: (url, params) => sent('HEAD', url, undefined, params),
    post: verb('POST'),
    put: verb('PUT'),
    patch: verb('PATCH'),
    del: verb('DELETE'),
    options: verb('OPTIONS'),
    request,
    asyncRequest,
    batch,
    url,
    file: (data, filename, type) => new FileData(data, filename, type),
    cookieJar: () => new CookieJar(OWN),
    CookieJar,
    expectedStatuses,
    setResponseCallback(callback) {
      host.expect(callback === null ? [] : callback.ranges);
    },
    TLS_1_0: 'tls1.0', TLS_1_1: 'tls1.1', TLS_1_2: 'tls1.2', TLS_1_3: 'tls1.3',
    OCSP_STATUS_GOOD: 'good', OCSP_STATUS_REVOKED: 'revoked', OCSP_STATUS_SERVER_FAILED: 'server_failed',
    OCSP_STATUS_UNKNOWN: 'unknown', OCSP_REASON_UNSPECIFIED: 'unspecified',
    OCSP_REASON_KEY_COMPROMISE: 'key_compromise', OCSP_REASON_CA_COMPROMISE: 'ca_compromise',
    OCSP_REASON_AFFILIATION_CHANGED: 'affiliation_changed', OCSP_REASON_SUPERSEDED: 'superseded',
    OCSP_REASON_CESSATION_OF_OPERATION: 'cessation_of_operation', OCSP_REASON_CERTIFICATE_HOLD: 'certificate_hold',
    OCSP_REASON_REMOVE_FROM_CRL: 'remove_from_crl', OCSP_REASON_PRIVILEGE_WITHDRAWN: 'privilege_withdrawn',
    OCSP_REASON_AA_COMPROMISE: 'aa_compromise',
  };

  // ---- k6/metrics ----
  const metric = (kind) =>
    class {
      constructor(name, isTime) {
        inInit('creating a metric');
        this.name = String(name);
        Object.defineProperty(this, 'id', { value: host.metric(this.name, kind, !!isTime) });
      }
      add(value, tags) {
        inRun('adding to a metric');
        const number = typeof value === 'boolean' ? Number(value) : value === null ? NaN : Number(value);
        if (Number.isNaN(number)) {
          host.log(2, `the metric "${this.name}" takes numbers and booleans, so "${value}" was not recorded`);
          return false;
        }
        host.record(this.id, number, tags);
        return true;
      }
    };
  const metrics = { Counter: metric(0), Gauge: metric(1), Rate: metric(2), Trend: metric(3) };

  // ---- k6/execution ----
  const tagsOf = () =>
    new Proxy({}, {
      get: (target, name) => (typeof name === 'string' ? host.tag(name) : undefined) ?? target[name],
      set(_, name, value) {
        if (value === null || typeof value === 'object') throw new TypeError('a tag must be a text, a number or a boolean');
        host.setTag(String(name), String(value));
        return true;
      },
      deleteProperty: (_, name) => (host.setTag(String(name), undefined), true),
      has: (_, name) => host.tag(String(name)) !== undefined,
      ownKeys: () => host.tagNames(),
      getOwnPropertyDescriptor: (_, name) => ({ value: host.tag(String(name)), enumerable: true, configurable: true, writable: true }),
    });
  // Only what is asked for is made.
  const lazy = (getters) => {
    const made = {};
    for (const name in getters) Object.defineProperty(made, name, { enumerable: true, get: getters[name] });
    return made;
  };
  const scenario = lazy({
    name: () => host.scenario().name,
    executor: () => host.scenario().executor,
    startTime: () => host.scenario().startTime,
    progress: () => host.scenario().progress,
    iterationInInstance: () => host.place(2),
    iterationInTest: () => host.place(2),
  });
  const instance = lazy({
    iterationsCompleted: () => host.place(4),
    iterationsInterrupted: () => host.place(5),
    vusActive: () => host.place(6),
    vusInitialized: () => host.place(7),
    currentTestRunDuration: () => host.place(8),
  });
  const vu = lazy({
    idInInstance: () => host.place(0),
    idInTest: () => host.place(0),
    iterationInInstance: () => host.place(1),
    iterationInScenario: () => host.place(1),
    tags: tagsOf,
    metrics: () => ({ tags: tagsOf(), metadata: (my().metadata = my().metadata || {}) }),
  });
  const test = lazy({
    options: () => (my().options = my().options || JSON.parse(host.options())),
    abort: () => (why) => host.abort(why === undefined ? 'test aborted' : `test aborted: ${why}`),
    fail: () => (why) => host.failTest(why === undefined ? '' : String(why)),
  });
  const execution = { scenario, instance, vu, test };

  // ---- k6/data ----
  const frozen = (value) => {
    if (value !== null && typeof value === 'object') {
      Object.freeze(value);
      for (const key in value) frozen(value[key]);
    }
    return value;
  };
  const readOnly = () => {
    throw new TypeError('SharedArray is immutable');
  };
  // The number of a shared array. One VU builds it while the others wait.
  const shared = (name, make) => {
    let id;
    while ((id = host.shared(name)) < 0 && !host.beginBuilding()) host.sleep(0.02);
    if (id >= 0) return id;
    try {
      if ((id = host.shared(name)) >= 0) return id; // Another core has just finished it.
      const values = make();
      if (!Array.isArray(values)) throw new TypeError('the function of a SharedArray must return an array');
      return host.share(name, values.map((value) => JSON.stringify(value) ?? 'null'));
    } finally {
      host.endBuilding();
    }
  };
  function SharedArray(name, make) {
    if (!new.target) throw new TypeError('SharedArray must be called with new');
    inInit('SharedArray');
    name = String(name);
    if (!name) throw new Error('a SharedArray needs a name');
    if (typeof make !== 'function') throw new TypeError('a SharedArray needs a function that returns its elements: new SharedArray(name, () => [...])');
    if (isAsync(make)) throw new TypeError('the function of a SharedArray must be synchronous: await the data first');
    const id = shared(name, make);
    const length = host.sharedLength(id);
    const at = (key) => {
      const index = typeof key === 'string' ? Number(key) : NaN;
      return Number.isInteger(index) && index >= 0 && index < length ? index : -1;
    };
    return new Proxy([], {
      get(target, key) {
        if (key === 'length') return length;
        const index = at(key);
        return index < 0 ? target[key] : frozen(JSON.parse(host.element(id, index)));
      },
      has: (target, key) => at(key) >= 0 || key in target,
      ownKeys: () => [...Array(length).keys()].map(String).concat('length'),
      getOwnPropertyDescriptor(target, key) {
        if (key === 'length') return { value: target.length, writable: true, enumerable: false, configurable: false };
        const index = at(key);
        return index < 0 ? undefined : { value: JSON.parse(host.element(id, index)), writable: true, enumerable: true, configurable: true };
      },
      set: readOnly,
      defineProperty: readOnly,
      deleteProperty: readOnly,
    });
  }

  // ---- timers ----
  const later = (repeats) => (work, ms, ...values) => {
    if (typeof work !== 'function') throw new TypeError('a timer needs a function to call');
    const vu = my();
    const wait = Math.max(0, Number(ms) || 0);
    host.later();
    vu.timers.push({ id: ++vu.lastTimer, at: host.time() + wait, work, values, every: repeats ? Math.max(1, wait) : 0 });
    return vu.lastTimer;
  };
  const cleared = (id) => {
    const vu = my();
    vu.timers = vu.timers.filter((timer) => timer.id !== id);
  };
  const timers = { setTimeout: later(false), setInterval: later(true), clearTimeout: cleared, clearInterval: cleared };

  // The promise of an operation that `start` begins under an ID.
  const operation = (start) =>
    new Promise((resolve, reject) => {
      const vu = my();
      const id = ++vu.lastTimer;
      start(id);
      (vu.open ??= new Map()).set(id, { resolve, reject });
    });

  // Handles one event of the VU; false if there is nothing left to wait for.
  const pump = () => {
    const vu = my();
    const next = vu.timers.reduce((first, timer) => (first && first.at <= timer.at ? first : timer), undefined);
    if (talks() || vu.open?.size > 0) {
      if (proceed()) return true;
      const now = host.time();
      // Timers and messages take turns, so that neither can keep the other waiting.
      const listens = vu.hasHeard && next?.at <= now ? NONE : listening();
      const event = host.wait(Math.min(next?.at ?? Infinity, deadline()) - now, listens);
      vu.hasHeard = event?.listen !== undefined;
      if (vu.hasHeard) {
        listens[event.listen].heard(event.value);
      } else if (event) {
        const { resolve, reject } = vu.open.get(event.id);
        vu.open.delete(event.id);
        if (event.error === undefined) resolve(event.value);
        else reject(new Error(event.error));
      }
      if (event || !next || next.at > host.time()) return true;
    } else if (next) {
      host.sleep((next.at - host.time()) / 1e3);
    } else {
      return false;
    }
    if (next.every) next.at = Math.max(next.at + next.every, host.time()); // No burst after a stall.
    else cleared(next.id);
    next.work(...next.values);
    return true;
  };

  // ---- k6/encoding, k6/crypto, k6/secrets ----
  const encoding = {
    b64encode: (input, kind) => host.b64encode(input, kind || 'std'),
    b64decode: (input, kind, format) => host.b64decode(String(input ?? ''), kind || 'std', format === 's'),
  };
  class Hasher {
    constructor(name, key) {
      this.name = name;
      this.key = key;
      this.parts = [];
    }
    update(data) {
      this.parts.push(typeof data === 'string' ? data : host.bytes(data)); // The script may reuse its buffer.
    }
    digest(output) {
      return host.hash(this.name, this.key, this.parts, output || 'hex');
    }
  }
  const crypto = {
    createHash: (name) => new Hasher(name),
    createHMAC: (name, key) => new Hasher(name, key),
    hmac: (name, key, data, output) => host.hash(name, key, [data], output || 'hex'),
    hexEncode: (data) => host.hexEncode(data),
    randomBytes: (size) => host.randomBytes(size),
  };
  for (const name of ['md4', 'md5', 'sha1', 'sha256', 'sha384', 'sha512', 'sha512_224', 'sha512_256', 'ripemd160']) {
    crypto[name] = (data, output) => host.hash(name, undefined, [data], output || 'hex');
  }
  const secretOf = async (name) => {
    const value = host.secret(String(name));
    if (value === undefined) throw new Error(`no value for secret "${name}": give it with --secret-source=mock=${name}=…, or as an environment variable`);
    return value;
  };
  const secrets = { get: secretOf, source: (source) => ({ get: (name) => secretOf(source === 'default' ? name : `${source}/${name}`) }) };

  // ---- console and other globals ----
  const shown = (value) => {
    if (value === null || (typeof value !== 'object' && typeof value !== 'function')) return String(value);
    if (value instanceof Error) return String(value);
    try {
      return JSON.stringify(value) ?? 'null';
    } catch (error) {
      return String(value);
    }
  };
  const log = (level) => (...values) => host.log(level, values.map(shown).join(' '));
  const console = { log: log(1), info: log(1), debug: log(0), warn: log(2), error: log(3), trace: log(0) };
  const webcrypto = {
    getRandomValues(array) {
      const bytes = new Uint8Array(host.randomBytes(array.byteLength));
      new Uint8Array(array.buffer, array.byteOffset, array.byteLength).set(bytes);
      return array;
    },
    randomUUID() {
      const hex = host.random(16);
      const variant = '89ab'[parseInt(hex[16], 16) & 3];
      return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20)}`;
    },
    subtle: subtle(host),
  };
  class TextEncoder {
    encode(text) {
      return new Uint8Array(host.bytes(String(text)));
    }
  }
  class TextDecoder {
    decode(data) {
      return data === undefined ? '' : host.text(data);
    }
  }
  Object.assign(globalThis, { console, ...timers, crypto: webcrypto, TextEncoder, TextDecoder });

  // k6 sorts by language; QuickJS by code.
  const letters = (text) => text.normalize('NFD').replace(/\p{M}/gu, '').toLowerCase();
  const order = (a, b) => (a < b ? -1 : a > b ? 1 : 0);
  Object.defineProperty(String.prototype, 'localeCompare', {
    configurable: true,
    writable: true,
    value(other) {
      const [a, b] = [String(this), String(other)];
      const swapped = (text) => text.replace(/\p{L}/gu, (c) => (c === c.toLowerCase() ? c.toUpperCase() : c.toLowerCase()));
      return order(letters(a), letters(b)) || order(a.normalize('NFD').toLowerCase(), b.normalize('NFD').toLowerCase()) || order(swapped(a), swapped(b));
    },
  });

  const { parseHTML, Selection, Element } = html(host.dom, host.response, http, form, printed);
  const { ws, websockets, grpc, talks, proceed, listening, deadline, reset } = talk(host, my, milliseconds, operation);

  const gone = (name, instead) => () => {
    throw new Error(`the module ${name} no longer exists; use ${instead}`);
  };
  const modules = {
    k6: () => k6,
    'k6/http': () => http,
    'k6/metrics': () => metrics,
    'k6/execution': () => execution,
    'k6/data': () => ({ SharedArray }),
    'k6/encoding': () => encoding,
    'k6/crypto': () => crypto,
    'k6/timers': () => timers,
    'k6/experimental/timers': () => timers,
    'k6/secrets': () => secrets,
    'k6/options': () => ({}),
    'k6/html': () => ({ parseHTML, Selection, Element }),
    'k6/ws': () => ws,
    'k6/websockets': () => websockets,
    'k6/experimental/websockets': () => websockets,
    'k6/net/grpc': () => grpc,
    'k6/experimental/webcrypto': () => ({ crypto: webcrypto }),
    'k6/experimental/tracing': gone('k6/experimental/tracing', 'the jslib http-instrumentation-tempo'),
    'k6/experimental/browser': gone('k6/experimental/browser', 'k6/browser'),
    'k6/experimental/grpc': gone('k6/experimental/grpc', 'k6/net/grpc'),
  };
  Object.assign(modules, jslib({ host, k6, http, execution, milliseconds, my, SharedArray }));
  // The library `url` makes them global, and scripts use them without importing it again.
  Object.assign(globalThis, modules['jslib/url']());

  function itself() {
    return this;
  }

  return {
    names: () => Object.keys(modules),
    // Each VU gets objects of its own: scripts put their own functions into them.
    builtin(name) {
      if (!(name in modules)) throw new Error(`the module ${name} is not available`);
      const made = Object.defineProperty({ ...modules[name]() }, 'default', { get: itself });
      if (name === 'k6/http') my().http = made; // For libraries that change it.
      return made;
    },
    // Before the modules of a VU are made.
    enter(vu, env) {
      const own = { runs: false, group: '', timers: [], lastTimer: 0, sockets: NONE, streams: NONE, lastSocket: 0 };
      Object.defineProperty(globalThis, OWN, { value: own });
      Object.assign(globalThis, { global: globalThis, __VU: vu, __ENV: JSON.parse(env) });
    },
    // Calls a function that the script exports. `isNew` is false if the call before has left nothing.
    call(called, argument, iteration, group, isNew) {
      const vu = my();
      vu.runs = true;
      vu.group = group;
      if (isNew) {
        vu.timers = [];
        vu.open?.clear();
        if (talks()) reset();
      }
      globalThis.__ITER = iteration;
      return called(argument);
    },
    pump,
  };
})
