// `k6/x/tcp`: the class `Socket` of Grafana's extension, and the blocking functions of the older one.
'use strict';
const { my, inRun } = require('../../vu.js');
const { addTimer, clearTimer, forget, listen, nextId, promised } = require('../../loop.js');
const { isBytes, text } = require('../../values.js');
const { byteSlice } = require('./bytes.js');

/** @type {Record<string, (given: string) => HostBytes>} */
const ENCODINGS = {
  utf8: (given) => given,
  'utf-8': (given) => given,
  ascii: (given) => given,
  base64: (given) => host.b64decode(given, 'std', false),
  base64url: (given) => host.b64decode(given.replace(/=+$/, ''), 'rawurl', false),
  hex(given) {
    if (!/^([0-9a-f]{2})*$/i.test(given)) throw new Error('the data is not hexadecimal');
    return Uint8Array.from(given.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  },
};

/**
 * @param {unknown} data
 * @param {string} encoding
 */
function bytesOf(data, encoding = 'utf8') {
  if (Array.isArray(data)) return Uint8Array.from(data).buffer;
  if (!isBytes(data) && typeof data !== 'string') throw new TypeError('a TCP socket writes a string or an ArrayBuffer');
  const decode = ENCODINGS[encoding.toLowerCase()];
  if (!decode) throw new Error(`unknown encoding "${encoding}": use ${Object.keys(ENCODINGS).join(', ')}`);
  return host.bytes(isBytes(data) ? data : decode(data));
}

/** @type {(socket: number, keys: object) => HostAnswer} */
const step = (socket, keys) => host.call({ protocol: 'tcp', keys: { socket, ...keys } });

class Socket {
  ready_state = 'disconnected';
  bytes_written = 0;
  bytes_read = 0;
  /** @type {string | undefined} */
  local_ip;
  /** @type {number | undefined} */
  local_port;
  /** @type {string | undefined} */
  remote_ip;
  /** @type {number | undefined} */
  remote_port;
  #id = 0;
  #since = 0;
  #idleMs = 0;
  /** @type {number | undefined} */
  #timer;
  /** @type {Record<string, unknown>} */
  #tags;
  /** @type {Record<string, Function | undefined>} */
  #handlers = Object.create(null);

  /** @param {{ tags?: object }} [options] */
  constructor(options) {
    this.#tags = { proto: 'TCP', ...options?.tags };
  }

  get connected() {
    return this.ready_state === 'open';
  }

  /**
   * @param {string} event
   * @param {Function} work
   */
  on(event, work) {
    if (!['connect', 'data', 'close', 'error', 'timeout'].includes(event))
      host.warn(`a TCP socket has no event "${event}"`);
    this.#handlers[event] = work;
  }

  /**
   * @param {any} target A port, or all options.
   * @param {string} [hostname]
   */
  async connect(target, hostname) {
    inRun('connecting');
    if (this.ready_state !== 'disconnected') throw new Error(`cannot connect a TCP socket that is ${this.ready_state}`);
    const {
      port,
      host: name = 'localhost',
      tls,
      tags,
    } = typeof target === 'object' ? target : { port: target, host: hostname };
    const to = `${name.includes(':') ? `[${name}]` : name}:${port}`;
    this.#tags = { group: my().group, host: name, port, ...this.#tags, ...tags };
    [this.#id, this.#since, this.ready_state] = [nextId(), host.time(), 'opening'];
    const keys = { socket: this.#id, to, tls: !!tls };
    /** @type {HostAnswer} */
    const { error, body, took } = await promised((id) => host.start(id, { protocol: 'tcp', keys }));
    if (this.ready_state === 'destroyed') return void step(this.#id, { close: true });
    if (error) {
      this.ready_state = 'disconnected';
      return this.#fail(error);
    }
    Object.assign(this, JSON.parse(String(body)));
    this.ready_state = 'open';
    this.#record('tcp_socket_connecting', took);
    this.#count('tcp_sockets');
    const drop = () => void step(this.#id, { close: true });
    listen(this.#id, { protocol: 'tcp', hear: (answer) => this.#hear(answer), drop });
    this.#restartTimer();
    this.#handlers.connect?.();
  }

  /**
   * @param {unknown} data
   * @param {{ encoding?: string, tags?: object }} [options]
   */
  async write(data, options) {
    const bytes = bytesOf(data, options?.encoding);
    if (!this.connected) return this.#fail('the TCP socket is not connected');
    const { error } = step(this.#id, { base64: host.b64encode(bytes, 'std') });
    if (error) return this.#fail(error);
    this.bytes_written += bytes.byteLength;
    this.#count('tcp_writes', options?.tags);
  }

  /** @param {number} ms Without data, until the event `timeout`; 0 for never. */
  setTimeout(ms) {
    this.#idleMs = Number(ms) || 0;
    this.#restartTimer();
    return this;
  }

  destroy() {
    if (this.ready_state === 'destroyed') return;
    if (forget(this.#id)) {
      step(this.#id, { close: true });
      this.#record('tcp_socket_duration', host.time() - this.#since);
    }
    this.ready_state = 'destroyed';
    clearTimer(this.#timer);
    addTimer(() => this.#handlers.close?.(), 0, 0);
  }

  #restartTimer() {
    clearTimer(this.#timer);
    if (!this.connected || this.#idleMs <= 0) return;
    const expire = () => {
      this.#count('tcp_timeouts');
      this.#handlers.timeout?.();
    };
    this.#timer = addTimer(expire, this.#idleMs, 0);
  }

  /** @param {HostAnswer} answer */
  #hear({ event, body }) {
    if (event?.kind === 'end') {
      try {
        if (body) this.#fail(String(body));
      } finally {
        this.destroy();
      }
      return;
    }
    const bytes = byteSlice(/** @type {ArrayBuffer} */ (body));
    this.bytes_read += bytes.length;
    this.#count('tcp_reads');
    this.#restartTimer();
    this.#handlers.data?.(bytes);
  }

  /** @param {string} why An error goes to the handler, or is thrown if there is none. */
  #fail(why) {
    this.#count('tcp_errors');
    const error = Object.assign(new Error(why), { name: 'TCPError' });
    if (!this.#handlers.error) throw error;
    this.#handlers.error(error);
  }

  /**
   * @param {string} name
   * @param {object} [tags]
   */
  #count(name, tags) {
    host.record(host.metric(name, 0, false), 1, { ...this.#tags, ...tags });
  }

  /**
   * @param {string} name
   * @param {number} ms
   */
  #record(name, ms) {
    host.record(host.metric(name, 3, true), ms, this.#tags);
  }
}

/** @typedef {{ id: number }} Connection */

/** @type {(connection: Connection, keys: object) => HostAnswer} */
function blocking({ id }, keys) {
  inRun('a TCP connection');
  const answer = step(id, keys);
  if (answer.error) throw new Error(answer.error);
  return answer;
}

/** @type {(connection: Connection, data: HostBytes) => void} */
const send = (connection, data) => void blocking(connection, { base64: host.b64encode(data, 'std') });

const members = {
  Socket,
  /** @param {unknown} address */
  connect(address) {
    const connection = { id: nextId() };
    blocking(connection, { to: text(address) });
    return connection;
  },
  /** @type {(connection: Connection, data: unknown) => void} */
  write: (connection, data) => send(connection, bytesOf(data)),
  /** @type {(connection: Connection, data: unknown) => void} */
  writeLn: (connection, data) => send(connection, [bytesOf(data), '\n']),
  /** @type {(connection: Connection, size: number) => number[]} Up to `size` bytes. */
  read(connection, size) {
    const { event, body } = blocking(connection, { listen: [connection.id], most: size });
    if (event?.kind === 'end') throw new Error(String(body) || 'the server closed the connection');
    return [...new Uint8Array(/** @type {ArrayBuffer} */ (body))];
  },
  /** @param {Connection} connection */
  close: (connection) => void blocking(connection, { close: true }),
};

// Metrics are declared in the init context, so that thresholds can name them.
module.exports = () => {
  for (const name of ['sockets', 'reads', 'writes', 'errors', 'timeouts']) host.metric(`tcp_${name}`, 0, false);
  for (const name of ['connecting', 'duration']) host.metric(`tcp_socket_${name}`, 3, true);
  return members;
};
