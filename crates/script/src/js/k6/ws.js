// `k6/ws`. As in k6, `connect()` blocks, and only the socket's own timers run meanwhile.
'use strict';
const { settings } = require('../vu.js');
const { Connection, isExpected, refuseLikeK6 } = require('./socket.js');

/** k6 reads this much of the response to a refused handshake. */
const K6_REFUSAL_BYTES_MAX = 1024;

/** @param {number} ms */
function delayOf(ms) {
  if (!(ms > 0)) refuseLikeK6(`the timer of a socket needs a delay above 0 ms, found ${ms}`);
  return ms;
}

class Socket {
  #connection;
  #isOpen = true;
  /** @type {Record<string, Function[]>} */
  #handlers = Object.create(null);
  /** @type {{ at: number, every: number, work: Function }[]} */
  #timers = [];

  /** @param {InstanceType<typeof Connection>} connection */
  constructor(connection) {
    this.#connection = connection;
  }

  /** @type {(event: string, work: Function) => void} */
  on = (event, work) => void (typeof work === 'function' && (this.#handlers[event] ??= []).push(work));
  /** @param {unknown} data */
  send = (data) => this.#fail(this.#connection.send(String(data)));
  /** @param {unknown} data */
  sendBinary = (data) => {
    if (!(data instanceof ArrayBuffer)) refuseLikeK6('sendBinary() needs an ArrayBuffer');
    this.#fail(this.#connection.send(data));
  };
  ping = () => this.#fail(this.#connection.ping());
  /** @type {(work: Function, ms: number) => void} */
  setTimeout = (work, ms) => this.#later(work, Math.max(0, delayOf(ms)), 0);
  /** @type {(work: Function, ms: number) => void} */
  setInterval = (work, ms) => this.#later(work, Math.max(1, delayOf(ms)), Math.max(1, ms));
  /** @param {Function} work */
  setLoop = (work) => this.setInterval(work, 1);

  close = (code = 1001) => {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    host.call(this.#connection.closing(code));
    this.#emit('close', code);
  };

  /**
   * @param {Function} work
   * @param {number} ms
   * @param {number} every
   */
  #later(work, ms, every) {
    this.#timers.push({ at: host.time() + (ms || 0), every, work });
  }

  /**
   * @param {string} event
   * @param {unknown[]} values
   */
  #emit(event, ...values) {
    for (const work of this.#handlers[event] ?? []) work(...values);
  }

  /** @param {unknown} error */
  #fail(error) {
    if (error) this.#emit('error', { error: () => error, toString: () => error });
  }

  /** @param {HostAnswer} answer */
  #hear({ event, error, body }) {
    if (!event) throw new Error(error);
    this.#connection.heard(event.kind);
    if (event.kind === 'text') return this.#emit('message', body);
    if (event.kind === 'binary') return this.#emit('binaryMessage', body);
    if (event.kind !== 'end') return this.#emit(event.kind);
    this.#isOpen = false;
    if (!isExpected(event.code)) this.#fail(body);
    this.#emit('close', event.code);
  }

  /**
   * Calls the handlers and timers of a socket until it is closed.
   * @param {Socket} socket
   */
  static run(socket) {
    const keys = { listen: [socket.#connection.id] };
    socket.#emit('open');
    while (socket.#isOpen) {
      const timeout = socket.#timers.reduce((first, { at }) => Math.min(first, at), Infinity) - host.time();
      const answer = host.call({ protocol: 'websocket', keys, timeout });
      if (!answer.isLate) socket.#hear(answer);
      const now = host.time();
      for (const timer of socket.#timers.filter(({ at }) => at <= now)) {
        if (!socket.#isOpen) break;
        if (timer.every) timer.at = Math.max(timer.at + timer.every, now);
        else socket.#timers.splice(socket.#timers.indexOf(timer), 1);
        timer.work();
      }
    }
  }
}

/**
 * The response of a handshake that has failed.
 * @param {{ url: string, status: number, headers: object, body: string, error: string }} response
 * @param {HostAnswer} answer
 */
function refused(response, { body = '' }) {
  if (settings().throw) throw new Error(response.error);
  if (!host.meets('RefusedSocket')) return { ...response, body: host.text(body) };

  const start = host.bytes([body]).slice(0, K6_REFUSAL_BYTES_MAX);
  return { ...response, url: '', body: host.text(start), error: response.status ? '' : response.error };
}

/**
 * @param {unknown} url
 * @param {any} params
 * @param {(socket: Socket) => void} work
 */
function connect(url, params, work) {
  if (typeof params === 'function') [params, work] = [undefined, params];
  if (typeof work !== 'function') throw new TypeError('the last argument of ws.connect() must be a function');
  const connection = new Connection(String(url), params, params?.subprotocols);
  // Of the two modules, k6 gives this tag only to the other.
  if (host.followsK6 && params?.tags?.name === undefined) delete connection.tags.name;
  const answer = host.call(connection.opening);
  connection.opened(answer);
  const { error = '', status = 0 } = answer;
  const response = { url: String(url), status: error ? status : 101, headers: connection.headers, body: '', error };
  if (error) {
    connection.ended();
    return refused(response, answer);
  }

  const socket = new Socket(connection);
  try {
    work(socket);
    Socket.run(socket);
  } finally {
    socket.close();
    connection.ended();
  }
  return response;
}

module.exports = { connect };
