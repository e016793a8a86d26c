// The module `k6/experimental/streams`: the part of the WHATWG Streams standard that k6 has.
'use strict';
const { callback } = require('./callback.js');
const { State } = require('./state.js');

/** @param {string} what */
const unsupported = (what) => Object.assign(new Error(`${what} is not supported`), { name: 'NotSupportedError' });
const released = () => new TypeError('the reader has released its stream');

/**
 * Its functions do not need `this`, as in k6.
 * @param {InstanceType<typeof State>} state
 */
function controllerOf(state) {
  const open = () => {
    if (!state.isOpen) throw new TypeError('the stream is closed, or has failed');
    return state;
  };
  return {
    get desiredSize() {
      return state.desiredSize;
    },
    enqueue: (/** @type {unknown} */ chunk) => open().enqueue(chunk),
    close: () => open().close(),
    error: (/** @type {unknown} */ error) => state.fail(error),
  };
}

/** @type {(stream: ReadableStream) => InstanceType<typeof State>} */
let stateOf;

class ReadableStream {
  #state;

  static {
    stateOf = (stream) => stream.#state;
  }

  /**
   * @param {any} [source]
   * @param {{ highWaterMark?: unknown, size?: unknown } | null} [strategy]
   */
  constructor(source = {}, strategy) {
    if (Object(source) !== source) throw new TypeError('the source of a stream must be an object');
    if (source.type !== undefined) {
      if (String(source.type) === 'bytes') throw unsupported('a stream of the type "bytes"');
      throw new TypeError(`invalid stream type "${source.type}"`);
    }
    const size = callback({ size: strategy?.size ?? undefined }, 'size') ?? (() => 1);
    const highWaterMark = strategy?.highWaterMark ?? 1;
    if (typeof highWaterMark !== 'number' || !(highWaterMark >= 0)) {
      throw new RangeError(`invalid highWaterMark ${highWaterMark}: expected a number of 0 or more`);
    }
    const [start, pull, cancel] = ['start', 'pull', 'cancel'].map((name) => callback(source, name));
    /** @type {import('./state.js').Source} */
    const calls = {
      start: () => start?.call(source, controller),
      pull: () => pull?.call(source, controller),
      cancel: (reason) => cancel?.call(source, reason),
    };
    this.#state = new State(calls, highWaterMark, (chunk) => size(chunk));
    const controller = controllerOf(this.#state);
    this.#state.start();
  }

  get locked() {
    return this.#state.isLocked;
  }

  /** @param {unknown} [reason] */
  cancel(reason) {
    if (this.locked) return Promise.reject(new TypeError('the stream is locked: cancel its reader instead'));
    return this.#state.cancel(reason);
  }

  /** @param {{ mode?: unknown } | null} [options] */
  getReader(options) {
    if (options?.mode === undefined) return new ReadableStreamDefaultReader(this);
    if (String(options.mode) === 'byob') throw unsupported('the mode "byob"');
    throw new TypeError(`invalid reader mode "${options.mode}"`);
  }

  tee() {
    throw unsupported('tee()');
  }
}

class ReadableStreamDefaultReader {
  /** @type {InstanceType<typeof State> | undefined} */
  #state;
  #lock;

  /** @param {ReadableStream} stream */
  constructor(stream) {
    if (!(stream instanceof ReadableStream)) throw new TypeError('a reader needs a ReadableStream');
    this.#state = stateOf(stream);
    this.#lock = this.#state.acquire();
  }

  get closed() {
    return this.#lock.closed.promise;
  }

  // These do not need `this`, as in k6.
  read = () => this.#state?.read(this.#lock) ?? Promise.reject(released());

  /** @param {unknown} [reason] */
  cancel = (reason) => this.#state?.cancel(reason) ?? Promise.reject(released());

  releaseLock = () => {
    this.#state?.release(this.#lock, released());
    this.#state = undefined;
  };
}

class CountQueuingStrategy {
  /** @param {{ highWaterMark?: number } | null} [init] */
  constructor(init) {
    const highWaterMark = init?.highWaterMark ?? undefined;
    if (highWaterMark === undefined) throw new TypeError('CountQueuingStrategy needs an object with a highWaterMark');
    this.highWaterMark = highWaterMark;
    this.size = () => 1;
  }
}

module.exports = { CountQueuingStrategy, ReadableStream, ReadableStreamDefaultReader, ...require('./writable.js') };
