// `k6/websockets`.
'use strict';
const { load } = require('../files.js');
const { begin, forget, listen } = require('../loop.js');
const { isBytes } = require('../values.js');
const { Connection, isExpected, refuseLikeK6 } = require('./socket.js');

const [CONNECTING, OPEN, CLOSING, CLOSED] = [0, 1, 2, 3];
const EVENTS = ['open', 'message', 'ping', 'pong', 'error', 'close'];
const PARAMS = ['headers', 'tags', 'jar', 'compression'];

class Blob {
  /**
   * @param {HostBytes[]} parts
   * @param {{ type?: string }} options
   */
  constructor(parts = [], { type = '' } = {}) {
    this.type = type;
    /** @type {ArrayBuffer} */
    this.data;
    const value = host.bytes(parts.map((part) => (part instanceof Blob ? part.data : part)));
    Object.defineProperty(this, 'data', { value });
    this.size = this.data.byteLength;
  }

  async text() {
    return host.text(this.data);
  }

  async arrayBuffer() {
    return this.data;
  }

  async bytes() {
    return new Uint8Array(this.data.slice(0));
  }

  /**
   * @param {number} [start]
   * @param {number} [end]
   * @param {string} [type]
   */
  slice(start, end, type) {
    return new Blob([this.data.slice(start ?? 0, end)], { type });
  }

  stream() {
    const { ReadableStream } = load('k6/experimental/streams/index.js');
    const bytes = new Uint8Array(this.data.slice(0));
    return new ReadableStream({
      /** @param {{ enqueue(chunk: unknown): void, close(): void }} controller */
      start(controller) {
        if (bytes.length > 0) controller.enqueue(bytes);
        controller.close();
      },
    });
  }

  toString() {
    return '[object Blob]';
  }
}

/** @param {Error} error */
function rethrow(error) {
  throw error;
}

class WebSocket {
  static CONNECTING = CONNECTING;
  static OPEN = OPEN;
  static CLOSING = CLOSING;
  static CLOSED = CLOSED;

  /** @type {PropertyDescriptorMap} Each socket has these as its own properties, as in k6. */
  static #accessors = {
    binaryType: {
      enumerable: true,
      /** @this {WebSocket} */
      get() {
        return this.#binaryType;
      },
      /** @this {WebSocket} */
      set(type) {
        if (type !== 'blob' && type !== 'arraybuffer') refuseLikeK6('binaryType must be `blob` or `arraybuffer`');
        this.#binaryType = type;
      },
    },
    ...Object.fromEntries(EVENTS.map((type) => [`on${type}`, WebSocket.#handlerAccessor(type)])),
  };

  /**
   * @param {string} type
   * @returns {PropertyDescriptor}
   */
  static #handlerAccessor(type) {
    return {
      enumerable: true,
      /** @this {WebSocket} */
      get() {
        const handler = this.#handlers.get(type) ?? null;
        // In k6, the mistaken call `socket.onclose(work)` does nothing, and the script continues.
        return host.meets('SocketHandler') ? () => handler : handler;
      },
      /** @this {WebSocket} */
      set(work) {
        const isUnset = work === null || work === undefined;
        if (!isUnset && typeof work !== 'function') refuseLikeK6(`on${type} must be a function`);
        this.#handlers.set(type, work);
      },
    };
  }

  readyState = CONNECTING;
  protocol = '';
  /** @type {string[]} */
  extensions = [];
  bufferedAmount = 0;
  #binaryType = 'blob';
  /** @type {Map<string, unknown>} The values of `onopen` and the like. */
  #handlers = new Map();
  #connection;
  /** @type {Record<string, Function[]>} */
  #listeners = Object.create(null);
  /** @type {{ code: unknown, reason: string } | undefined} What `close()` was called with. */
  #closing;

  /**
   * @param {unknown} url
   * @param {unknown} [protocols]
   * @param {import('./socket.js').Params} [params]
   */
  constructor(url, protocols, params) {
    Object.defineProperties(this, WebSocket.#accessors);
    this.url = String(url);
    if (!/^wss?:[^#]*#?$/i.test(this.url)) refuseLikeK6('a WebSocket needs a ws:// or wss:// URL without a fragment');
    const unknown = Object.keys(params ?? {}).find((name) => !PARAMS.includes(name));
    if (unknown !== undefined) refuseLikeK6(`unknown WebSocket parameter \`${unknown}\`: use ${PARAMS.join(', ')}`);

    const connection = new Connection(this.url, params, [protocols ?? []].flat());
    if (host.followsK6) connection.tags.url = connection.tags.name;
    this.#connection = connection;
    begin((id) => host.start(id, connection.opening), { resolve: (answer) => this.#opened(answer), reject: rethrow });
  }

  /**
   * @param {string} event
   * @param {Function} work
   */
  addEventListener(event, work) {
    if (typeof work !== 'function') refuseLikeK6(`addEventListener("${event}") needs a function to call`);
    (this.#listeners[event] ??= []).push(work);
  }

  /** @param {unknown} data */
  send(data) {
    this.#expectOpen('send');
    const isSupported = typeof data === 'string' || isBytes(data) || data instanceof Blob;
    if (!isSupported) refuseLikeK6('send() needs a string, an ArrayBuffer, a typed array, or a Blob');
    this.#fail(this.#connection.send(data instanceof Blob ? data.data : data));
  }

  ping() {
    this.#expectOpen('ping');
    const error = this.#connection.ping();
    this.#connection.count('ws_msgs_sent'); // As in k6.
    this.#fail(error);
  }

  /**
   * @param {unknown} code
   * @param {unknown} reason
   */
  close(code = 1000, reason = '') {
    if (this.readyState >= CLOSING) return;
    this.#closing = { code, reason: String(reason) };
    if (this.readyState === OPEN) this.#finish(this.#closing);
    this.readyState = CLOSING;
  }

  /** @param {string} what */
  #expectOpen(what) {
    if (this.readyState !== OPEN) throw new Error(`InvalidStateError: cannot ${what}, the WebSocket is not open`);
  }

  /**
   * @param {string} type
   * @param {object} [more]
   */
  #emit(type, more) {
    const event = { type, timestamp: Date.now(), target: this, ...more };
    const handler = this.#handlers.get(type);
    if (typeof handler === 'function') handler.call(this, event);
    for (const work of this.#listeners[type] ?? []) work(event);
  }

  /** @param {unknown} error */
  #fail(error) {
    if (error) this.#emit('error', { error });
  }

  /** @param {HostAnswer} answer */
  #opened(answer) {
    const connection = this.#connection;
    // Without a connection, no subprotocol is agreed on.
    connection.opened(answer.error ? { ...answer, headers: [] } : answer);
    if (answer.error) {
      this.readyState = CLOSED;
      this.#fail(answer.error);
      return this.#emit('close', { code: 1006, reason: answer.error });
    }
    if (this.#closing) return this.#finish(this.#closing);
    const drop = () => void host.call(connection.closing());
    listen(connection.id, { protocol: 'websocket', hear: (heard) => this.#hear(heard), drop });
    this.protocol = connection.headers['Sec-Websocket-Protocol'] ?? '';
    const extensions = connection.headers['Sec-Websocket-Extensions'];
    this.extensions = extensions ? [extensions] : [];
    this.readyState = OPEN;
    this.#emitOrFail('open');
  }

  /**
   * An exception in a handler ends the iteration, and so the connection. The other handlers learn of that first.
   * @param {string} type
   * @param {object} [more]
   */
  #emitOrFail(type, more) {
    try {
      this.#emit(type, more);
    } catch (error) {
      this.readyState = CLOSED;
      this.#fail(String(error));
      this.#end({ code: 1006, reason: String(error) });
      throw error;
    }
  }

  /** @param {HostAnswer} answer */
  #hear({ event, body }) {
    const { kind, code } = /** @type {HostProtocolEvent} */ (event);
    this.#connection.heard(kind);
    if (kind === 'text' || kind === 'binary') {
      const isBlob = kind === 'binary' && this.#binaryType === 'blob';
      return this.#emitOrFail('message', { data: isBlob ? new Blob([body]) : body, origin: this.url });
    }
    if (kind !== 'end') return this.#emit(kind);
    forget(this.#connection.id);
    if (!isExpected(code)) this.#fail(body);
    this.#end({ code, reason: body });
  }

  /** @param {{ code: unknown, reason: string }} closing */
  #finish(closing) {
    const connection = this.#connection;
    forget(connection.id);
    connection.count('ws_msgs_sent'); // As in k6.
    const step = connection.closing(closing.code, closing.reason);
    /** @param {HostAnswer} answer */
    const resolve = ({ event, body }) => {
      if (event && !isExpected(event.code) && host.meets('SocketClose')) this.#fail(body);
      this.#end(closing);
    };
    begin((id) => host.start(id, step), { resolve, reject: rethrow });
  }

  /** @param {object} event */
  #end(event) {
    this.readyState = CLOSED;
    this.#connection.ended();
    this.#emit('close', event);
  }
}

Object.assign(WebSocket.prototype, { CONNECTING, OPEN, CLOSING, CLOSED });

module.exports = { WebSocket, Blob };
