// `k6/ws`, `k6/websockets` and `k6/net/grpc`, over the protocols that test files have, too.
(function (host, my, milliseconds, operation) {
  'use strict';
  const bytes = (value) => value instanceof ArrayBuffer || ArrayBuffer.isView(value);
  const inRun = () => {
    if (!my().runs) throw new Error('connecting is not available in the init context');
  };
  // Asks for one step of a protocol; gives [error, status, body, isLate, head, isMistake, took].
  const talk = (protocol, keys, timeout, files, jar) => host.talk(protocol, JSON.stringify(keys), timeout ?? 60000, files ?? [], jar);
  let known, userAgent;
  const metrics = () =>
    (known = known || {
      sessions: host.metric('ws_sessions', 0, false),
      sent: host.metric('ws_msgs_sent', 0, false),
      received: host.metric('ws_msgs_received', 0, false),
      connecting: host.metric('ws_connecting', 3, true),
      duration: host.metric('ws_session_duration', 3, true),
      ping: host.metric('ws_ping', 3, true),
    });
  // Opens a connection; those of a VU have numbers.
  const connect = (url, params) => {
    inRun();
    const vu = my();
    const headers = {};
    for (const name in (params && params.headers) || {}) headers[name] = String(params.headers[name]);
    const given = (wanted) => Object.keys(headers).find((name) => name.toLowerCase() === wanted);
    userAgent ??= JSON.parse(host.options())?.userAgent ?? host.userAgent;
    if (userAgent && !given('user-agent')) headers['User-Agent'] = userAgent;
    const id = ++vu.lastSocket;
    const keys = { socket: id, connect: String(url), headers, pings: true, redirects: 0 };
    if (params && params.subprotocols) keys.subprotocols = params.subprotocols;
    if (params && params.compression === 'deflate') keys.compression = true;
    const since = host.time();
    const [error, status, , , head] = talk('websocket', keys, undefined, [], params?.jar?.cookies);
    const answered = headersOf(head);
    const subproto = answered['Sec-Websocket-Protocol'] ?? '';
    const tags = { url: keys.connect, name: keys.connect, status: status || 0, subproto, ...params?.tags };
    host.record(metrics().connecting, host.time() - since, tags);
    // `pings` are the times of those that were not answered yet.
    return { own: { id, since, tags, pings: [] }, error, status: status || 0, headers: answered };
  };
  // Names are as Go writes them.
  const headersOf = (head) => {
    const headers = {};
    for (const line of head.split('\n')) {
      const at = line.indexOf(':');
      if (at <= 0) continue;
      const name = line.slice(0, at).toLowerCase().replace(/(^|-)./g, (start) => start.toUpperCase());
      const value = line.slice(at + 1).trim();
      headers[name] = name in headers ? `${headers[name]}, ${value}` : value;
    }
    return headers;
  };
  const send = ({ id, tags }, data) => {
    const message = bytes(data) ? { base64: host.b64encode(data, 'std') } : { send: String(data) };
    const [error] = talk('websocket', { socket: id, ...message });
    if (!error) host.record(metrics().sent, 1, tags);
    return error;
  };
  const ping = ({ id, pings }) => {
    pings.push(host.time());
    return talk('websocket', { socket: id, ping: true })[0];
  };
  const ponged = ({ pings, tags }) => {
    if (pings.length > 0) host.record(metrics().ping, host.time() - pings.shift(), tags);
  };
  // What came first from any of these connections; nothing if the time was up.
  const heard = (connections, [error, , data, isLate, head]) => {
    if (isLate) return undefined;
    if (error) throw new Error(error);
    const fields = Object.fromEntries(head.trim().split('\n').map((line) => line.split(': ')));
    const { id, tags } = connections.find(({ id }) => id === Number(fields.socket));
    if (fields.type === 'text' || fields.type === 'binary') host.record(metrics().received, 1, tags);
    return { type: fields.type, id, code: Number(fields.code), data };
  };
  const finish = (id, code, reason) => talk('websocket', { socket: id, close: true, code, reason }, 1000);
  const finished = ({ since, tags }) => host.record(metrics().duration, host.time() - since, tags);
  const isExpected = (code) => code === 1000 || code === 1001;

  // ---- k6/ws ----
  class Socket {
    constructor(own) {
      Object.defineProperty(this, 'own', { value: own });
      this.handlers = {};
      this.timers = [];
      this.isOpen = true;
    }
    on(event, work) { (this.handlers[event] = this.handlers[event] || []).push(work); }
    emit(event, ...values) { for (const work of this.handlers[event] || []) work(...values); }
    fail(error) { this.emit('error', { error: () => error, toString: () => error }); }
    write(data) {
      const error = send(this.own, data);
      if (error) this.fail(error);
    }
    send(data) { this.write(String(data)); }
    sendBinary(data) { this.write(data); }
    ping() {
      const error = ping(this.own);
      if (error) this.fail(error);
    }
    setTimeout(work, ms) { this.timers.push({ at: host.time() + Math.max(0, ms), work }); }
    setInterval(work, ms) { this.timers.push({ at: host.time() + Math.max(1, ms), work, every: Math.max(1, ms) }); }
    setLoop(work) { this.setInterval(work, 1); }
    close(code = 1001) {
      if (!this.isOpen) return;
      this.isOpen = false;
      finish(this.own.id, code);
      this.emit('close', code);
    }
    hear(got) {
      if (got.type === 'text') this.emit('message', got.data);
      else if (got.type === 'binary') this.emit('binaryMessage', got.data);
      else if (got.type !== 'close') {
        if (got.type === 'pong') ponged(this.own);
        this.emit(got.type);
      } else {
        this.isOpen = false;
        if (!isExpected(got.code)) this.fail(got.data);
        this.emit('close', got.code);
      }
    }
    run() {
      while (this.isOpen) {
        const next = this.timers.reduce((first, timer) => (first && first.at <= timer.at ? first : timer), undefined);
        const within = next ? Math.max(0, next.at - host.time()) : 1e9;
        const got = heard([this.own], talk('websocket', { listen: [this.own.id] }, within));
        if (got) this.hear(got);
        const now = host.time();
        for (const timer of [...this.timers]) {
          if (!this.isOpen || timer.at > now) continue;
          if (timer.every) timer.at = Math.max(timer.at + timer.every, now);
          else this.timers.splice(this.timers.indexOf(timer), 1);
          timer.work();
        }
      }
    }
  }
  const ws = {
    connect(url, params, work) {
      if (typeof params === 'function') [params, work] = [undefined, params];
      const { own, error, status, headers } = connect(url, params);
      const response = { url: String(url), status: error ? status : 101, headers, body: '', error: error || '' };
      host.record(metrics().sessions, 1, own.tags);
      if (error) return response;
      const socket = new Socket(own);
      try {
        work(socket);
        socket.emit('open');
        socket.run();
      } finally {
        socket.close();
        finished(own);
      }
      return response;
    },
  };

  // ---- k6/websockets ----
  class Blob {
    constructor(parts = [], { type = '' } = {}) { this.type = type; this.data = host.bytes(parts); this.size = this.data.byteLength; }
    async text() { return host.text(this.data); }
    async arrayBuffer() { return this.data; }
  }
  class WebSocket {
    constructor(url, protocols, params) {
      inRun();
      this.url = String(url);
      this.readyState = 0;
      this.binaryType = 'blob';
      this.protocol = '';
      this.extensions = [];
      this.bufferedAmount = 0;
      this.listeners = {};
      const subprotocols = protocols === undefined || protocols === null ? [] : [].concat(protocols);
      const tags = { group: my().group, ...params?.tags }; // It connects after its group has ended.
      Object.defineProperty(this, 'params', { value: { ...params, subprotocols, tags } });
      Object.defineProperty(this, 'own', { value: {} });
      host.later();
      my().sockets = [...my().sockets, this];
    }
    addEventListener(event, work) { (this.listeners[event] = this.listeners[event] || []).push(work); }
    emit(type, more) {
      const event = { type, timestamp: Date.now(), target: this, ...more };
      if (typeof this[`on${type}`] === 'function') this[`on${type}`](event);
      for (const work of this.listeners[type] || []) work(event);
    }
    ready(what) {
      if (this.readyState !== 1) throw new Error(`InvalidStateError: cannot ${what}, the WebSocket is not open`);
    }
    send(data) {
      this.ready('send');
      const error = send(this.own, data instanceof Blob ? data.data : data);
      if (error) this.emit('error', { error });
    }
    ping() {
      this.ready('ping');
      const error = ping(this.own);
      host.record(metrics().sent, 1, this.own.tags); // As in k6.
      if (error) this.emit('error', { error });
    }
    close(code, reason) {
      if (this.readyState >= 2) return;
      this.own.closing = { code: code === undefined ? 1000 : code, reason: reason === undefined ? '' : String(reason) };
      this.readyState = 2;
    }
    end(event) {
      this.readyState = 3;
      const vu = my();
      vu.sockets = vu.sockets.filter((socket) => socket !== this);
      if (this.own.since !== undefined) finished(this.own);
      this.emit('close', event);
    }
    // Opens or closes the connection.
    proceed() {
      if (this.readyState === 2) {
        if (this.own.id) finish(this.own.id, this.own.closing.code, this.own.closing.reason);
        this.end(this.own.closing);
        return;
      }
      const { own, error, headers } = connect(this.url, this.params);
      if (error) {
        this.readyState = 3;
        this.emit('error', { error });
        this.end({ code: 1006, reason: error });
        return;
      }
      host.record(metrics().sessions, 1, own.tags);
      Object.assign(this.own, own);
      this.protocol = headers['Sec-Websocket-Protocol'] ?? '';
      this.readyState = 1;
      this.emit('open');
    }
    hear(got) {
      if (got.type === 'text') this.emit('message', { data: got.data });
      else if (got.type === 'binary') this.emit('message', { data: this.binaryType === 'blob' ? new Blob([got.data]) : got.data });
      else if (got.type !== 'close') {
        if (got.type === 'pong') ponged(this.own);
        this.emit(got.type);
      } else {
        if (!isExpected(got.code)) this.emit('error', { error: got.data });
        this.end({ code: got.code, reason: got.data });
      }
    }
  }
  Object.assign(WebSocket, { CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 });
  const listenToSockets = (sockets) => ({
    protocol: 'websocket',
    keys: JSON.stringify({ listen: sockets.map((socket) => socket.own.id) }),
    heard(answer) {
      const got = heard(sockets.map((socket) => socket.own), answer);
      sockets.find((socket) => socket.own.id === got.id).hear(got);
    },
  });

  // ---- k6/net/grpc ----
  const statuses = ['OK', 'Canceled', 'Unknown', 'InvalidArgument', 'DeadlineExceeded', 'NotFound', 'AlreadyExists', 'PermissionDenied', 'ResourceExhausted', 'FailedPrecondition', 'Aborted', 'OutOfRange', 'Unimplemented', 'Internal', 'Unavailable', 'DataLoss', 'Unauthenticated'];
  // `name: value` lines as lists by name.
  const fieldsOf = (lines) => {
    const fields = {};
    for (const line of lines.split('\r\n')) {
      const at = line.indexOf(': ');
      if (at > 0 && !line.startsWith('grpc-')) (fields[line.slice(0, at)] = fields[line.slice(0, at)] || []).push(line.slice(at + 2));
    }
    return fields;
  };
  const problem = (code, error) => (code === 0 ? null : { code, message: error.replace(/^status \d+ \(\w+\): /, ''), details: [] });
  const HEALTH = 'grpc.health.v1.Health';
  const SERVING_STATES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
  const ignored = {
    tls: 'use the option tlsAuth, and name the CA in SSL_CERT_FILE',
    reflectMetadata: 'reflection sends the metadata of the first call',
  };
  class Client {
    constructor() { Object.assign(this, { files: [], sets: [], services: {} }); }
    loadProtoset(path) {
      if (my().runs) throw new Error('loadProtoset() is only available in the init context');
      this.sets.push([`${path.replace(/\.protoset$/, '')}.protoset`, host.proto(['.', ''], path)[0]]);
      return [];
    }
    // The file that defines the service comes first. Without files, it is built in, or the server is asked.
    filesFor(service) {
      const file = this.services[service];
      if (file) return [file, ...this.files.filter((other) => other !== file)];
      if (this.reflects || service === HEALTH) return [];
      return this.sets.length > 0 ? this.sets : this.files;
    }
    load(paths, ...files) {
      if (my().runs) throw new Error('load() is only available in the init context');
      const folders = paths && paths.length > 0 ? paths : ['.'];
      const add = (name) => {
        if (name.startsWith('google/protobuf/') || this.files.some(([known]) => known === name)) return;
        const [key, text] = host.proto(folders, name);
        this.files.push([name, key]);
        const code = text.replace(/"[^"\n]*"|\/\/.*|\/\*[^]*?\*\//g, '');
        const scope = code.match(/package\s+([\w.]+)\s*;/)?.[1].concat('.') ?? '';
        for (const [, service] of code.matchAll(/service\s+(\w+)\s*\{/g)) this.services[scope + service] = this.files.at(-1);
        for (const [, imported] of text.matchAll(/^\s*import\s+(?:public\s+|weak\s+)?"([^"]+)"/gm)) add(imported);
      };
      files.forEach(add);
      return [];
    }
    connect(address, params = {}) {
      inRun();
      this.url = `${params.plaintext ? 'http' : 'https'}://${address}`;
      this.reflects = !!params.reflect;
      this.authority = params.authority;
      for (const name in ignored) {
        if (params[name] === undefined) continue;
        host.log(2, `the gRPC parameter \`${name}\` has no effect here; ${ignored[name]}`);
        delete ignored[name]; // Once is enough.
      }
    }
    // The keys and the files for a method, or for a stream of it.
    step(method, { metadata: given = {} }, keys) {
      if (!this.url) throw new Error('the gRPC client has no address yet: call connect() before this');
      const metadata = {};
      for (const name in given) {
        metadata[name] = name.endsWith('-bin') ? host.b64encode(given[name], 'rawstd') : String(given[name]);
      }
      const all = { url: this.url, authority: this.authority, call: String(method).replace(/^\//, ''), metadata, ...keys };
      return [all, this.filesFor(all.call.split('/')[0])];
    }
    call(method, params, keys, timeout) {
      const [all, files] = this.step(method, params, keys);
      const answer = talk('grpc', all, timeout, files);
      if (answer[5]) throw new Error(answer[0]);
      return answer;
    }
    tagsOf(path) {
      const [service, method] = String(path).replace(/^\//, '').split('/');
      const name = `/${service}/${method}`;
      return { service, method, name, url: this.url?.replace(/^\w+:\/\//, '') + name };
    }
    // A call of a method, as its arguments are now, and what makes the response of its answer.
    unary(method, message, params) {
      if (message === undefined || message === null) throw new Error('a gRPC call needs a message: pass {} for an empty one');
      params = params ?? {};
      const timeout = params.timeout === undefined ? 60000 : milliseconds(params.timeout, 'timeout');
      const [keys, files] = this.step(method, params, { message });
      const [tags, discards] = [{ group: my().group, ...this.tagsOf(method), ...params.tags }, params.discardResponseMessage];
      const response = ([error, status, body, isLate, head, isMistake, took]) => {
        if (isMistake) throw new Error(error);
        const [headers, trailers] = head.split('\r\n\r\n').map(fieldsOf);
        const code = isLate ? 4 : status ?? 14;
        host.record(host.metric('grpc_req_duration', 3, true), took, { status: code, ...tags });
        const parsed = body ? JSON.parse(body) : null;
        return { status: code, message: code === 0 && !discards ? parsed : null, error: problem(code, error), headers, trailers: trailers || {} };
      };
      return { keys, timeout, files, response };
    }
    invoke(method, message, params) {
      const { keys, timeout, files, response } = this.unary(method, message, params);
      return response(talk('grpc', keys, timeout, files));
    }
    async asyncInvoke(method, message, params) {
      const { keys, timeout, files, response } = this.unary(method, message, params);
      return response(await operation((id) => host.startTalk(id, 'grpc', JSON.stringify(keys), timeout, files)));
    }
    healthCheck(service = '') {
      const { message, error } = this.invoke(`${HEALTH}/Check`, { service });
      if (error) throw new Error(`the health check failed: ${error.message}`);
      return { status: SERVING_STATES.indexOf(message.status) };
    }
    close() { this.url = undefined; }
  }
  class Stream {
    constructor(client, method, params) {
      inRun();
      if (!(client instanceof Client)) throw new Error('the first argument of Stream must be a gRPC client');
      const { timeout } = (params = params ?? {});
      const tags = { group: my().group, ...client.tagsOf(method), ...params.tags };
      const vu = my();
      const own = { id: ++vu.lastSocket, method: String(method).replace(/^\//, ''), tags, since: host.time(), writes: true, until: Infinity };
      if (timeout !== undefined) own.until = own.since + milliseconds(timeout, 'timeout');
      Object.defineProperty(this, 'own', { value: own });
      Object.defineProperty(this, 'listeners', { value: { data: [], error: [], end: [] } });
      const [error] = client.call(method, params, { stream: own.id }, Math.min(own.until - own.since, 60000));
      if (error) throw new Error(`cannot open the gRPC stream: ${error}`);
      this.count('grpc_streams');
      host.later();
      vu.streams = [...vu.streams, this];
    }
    count(name) { host.record(host.metric(name, 0, false), 1, this.own.tags); }
    on(event, work) {
      if (typeof work !== 'function') throw new TypeError(`on("${event}") needs a function to call`);
      if (this.listeners[event]) this.listeners[event].push(work);
      else host.log(2, `can't register ${event} event handler: invalid event type`);
    }
    emit(event, value) {
      const ts = Math.floor(Date.now() / 1000);
      for (const work of this.listeners[event]) work(value, { ts });
    }
    write(message) {
      if (!this.own.writes) return;
      if (message === undefined || message === null) {
        host.log(2, 'write() of a gRPC stream was called without a message, so nothing was sent');
        return;
      }
      const [error] = talk('grpc', { stream: this.own.id, send: message });
      if (error) this.over(3, error);
      else this.count('grpc_streams_msgs_sent');
    }
    end() {
      if (this.own.writes) talk('grpc', { stream: this.own.id, finish: true });
      this.own.writes = false;
    }
    // It has ended, or is ended here: with an error of this side, or because it takes too long.
    over(code, error) {
      const vu = my();
      if (!vu.streams.includes(this)) return;
      vu.streams = vu.streams.filter((stream) => stream !== this);
      this.own.writes = false;
      const [said, status] = talk('grpc', { stream: this.own.id, close: this.own.method, late: code === 4 });
      host.record(host.metric('grpc_req_duration', 3, true), host.time() - this.own.since, this.own.tags);
      const failure = problem(code ?? status ?? (said ? 14 : 0), error ?? said);
      if (failure && this.listeners.error.length === 0) host.log(2, `a gRPC stream without on("error") failed: ${failure.message}`);
      if (failure) this.emit('error', failure);
      this.emit('end', {});
    }
  }
  const listenToStreams = (streams) => ({
    protocol: 'grpc',
    keys: JSON.stringify({ stream: 0, listen: streams.map((stream) => stream.own.id) }),
    heard([error, , body, , head]) {
      if (error) throw new Error(error);
      const { type, stream: id } = Object.fromEntries(head.trim().split('\n').map((line) => line.split(': ')));
      const stream = streams.find((stream) => stream.own.id === Number(id));
      if (type === 'end') return stream.over();
      stream.count('grpc_streams_msgs_received');
      stream.emit('data', JSON.parse(body));
    },
  });
  const grpc = { Client, Stream, HealthCheckUnknown: 0, HealthCheckServing: 1, HealthCheckNotServing: 2, HealthCheckServiceUnknown: 3 };
  statuses.forEach((name, code) => (grpc[`Status${name}`] = code));

  // ---- For the event loop ----
  const talks = () => my().sockets.length + my().streams.length > 0;
  // Opens or closes one connection that is due for it; false if none is.
  const proceed = () => {
    const { sockets, streams } = my();
    const socket = sockets.find((socket) => socket.readyState !== 1);
    const stream = socket ? undefined : streams.find((stream) => stream.own.until <= host.time());
    socket?.proceed();
    stream?.over(4, 'context deadline exceeded');
    return (socket ?? stream) !== undefined;
  };
  // When the first stream takes too long.
  const deadline = () => my().streams.reduce((first, stream) => Math.min(first, stream.own.until), Infinity);
  // What to wait for. The first one wins if both have a message, so they change places.
  const listening = () => {
    const vu = my();
    const all = [];
    if (vu.sockets.length > 0) all.push(listenToSockets(vu.sockets));
    if (vu.streams.length > 0) all.push(listenToStreams(vu.streams));
    return all.length > 1 && (vu.isReversed = !vu.isReversed) ? all.reverse() : all;
  };
  // Connections that an iteration has left when it failed.
  const reset = () => {
    const vu = my();
    for (const socket of vu.sockets) if (socket.own.id) finish(socket.own.id);
    for (const { own } of vu.streams) talk('grpc', { stream: own.id, close: own.method });
    [vu.sockets, vu.streams] = [[], []];
  };
  return { ws, websockets: { WebSocket, Blob }, grpc, talks, proceed, listening, deadline, reset };
})
