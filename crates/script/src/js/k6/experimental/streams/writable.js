// `WritableStream` and its writer, as in the WHATWG Streams standard.
'use strict';
const { callback } = require('./callback.js');

const released = () => new TypeError('the writer has released its stream');
const ignore = () => {};

/** A promise that can be settled from outside, and whose rejection needs no handler. */
function deferred() {
  const made = { ...Promise.withResolvers(), isPending: true };
  made.promise.catch(ignore);
  return made;
}

/** @typedef {{ chunk: unknown, size: number, done: PromiseWithResolvers<unknown> }} Write */
/** @typedef {Record<'start' | 'write' | 'close' | 'abort', (value?: unknown) => unknown>} Sink */

/** The queue between a writer and a sink, which gets one call at a time. */
class Outlet {
  /** @type {'writable' | 'erroring' | 'errored' | 'closed'} */
  phase = 'writable';
  /** @type {unknown} */
  error;
  /** @type {Write[]} */
  queue = [];
  isBusy = true;
  /** @type {PromiseWithResolvers<unknown> | undefined} */
  closing;
  /** @type {{ reason: unknown, done: PromiseWithResolvers<unknown>, hadFailed: boolean } | undefined} */
  aborting;
  /** @type {{ ready: ReturnType<typeof deferred>, closed: ReturnType<typeof deferred> } | undefined} Of the writer. */
  lock;

  /**
   * @param {Sink} sink
   * @param {(chunk: unknown) => unknown} size
   * @param {number} highWaterMark
   */
  constructor(sink, size, highWaterMark) {
    this.sink = sink;
    this.size = size;
    this.highWaterMark = highWaterMark;
  }

  get desiredSize() {
    if (this.phase !== 'writable') return this.phase === 'closed' ? 0 : null;
    return this.queue.reduce((left, { size }) => left - size, this.highWaterMark);
  }

  start() {
    Promise.resolve(this.sink.start()).then(ignore, (error) => this.fail(error)).then(() => this.goOn());
  }

  /** Brings the promises of the writer up to date. */
  tell() {
    const { lock, phase, error } = this;
    if (!lock) return;
    const hasFailed = phase === 'erroring' || phase === 'errored';
    const mustWait = phase === 'writable' && !this.closing && Number(this.desiredSize) <= 0;
    if ((hasFailed || mustWait) && !lock.ready.isPending) lock.ready = deferred();
    if (hasFailed) lock.ready.reject(error);
    else if (!mustWait) lock.ready.resolve(undefined);
    lock.ready.isPending = hasFailed || mustWait;
    if (phase === 'errored') lock.closed.reject(error);
    if (phase === 'closed') lock.closed.resolve(undefined);
  }

  /** @param {unknown} error */
  fail(error) {
    if (this.phase !== 'writable') return;
    [this.phase, this.error] = ['erroring', error];
    this.advance();
  }

  goOn() {
    this.isBusy = false;
    this.advance();
  }

  advance() {
    this.tell();
    if (this.isBusy || this.phase === 'errored' || this.phase === 'closed') return;
    if (this.phase === 'erroring') void this.endWithError();
    else if (this.queue.length > 0) void this.writeFirst();
    else if (this.closing) void this.closeSink(this.closing);
  }

  async writeFirst() {
    const [{ chunk, done }] = this.queue;
    this.isBusy = true;
    try {
      await this.sink.write(chunk);
      done.resolve(undefined);
    } catch (error) {
      done.reject(error);
      this.fail(error);
    }
    this.queue.shift();
    this.goOn();
  }

  /** @param {PromiseWithResolvers<unknown>} closing */
  async closeSink(closing) {
    this.isBusy = true;
    try {
      await this.sink.close();
      this.phase = 'closed';
      [closing, this.aborting?.done].forEach((it) => it?.resolve(undefined));
    } catch (error) {
      [closing, this.aborting?.done].forEach((it) => it?.reject(error));
      this.aborting = undefined;
      this.fail(error);
    }
    this.goOn();
  }

  async endWithError() {
    const { aborting, error } = this;
    this.phase = 'errored';
    for (const { done } of this.queue.splice(0)) done.reject(error);
    try {
      if (aborting?.hadFailed) throw error;
      if (aborting) await this.sink.abort(aborting.reason);
      aborting?.done.resolve(undefined);
    } catch (other) {
      aborting?.done.reject(other);
    }
    this.closing?.reject(error);
    this.tell();
  }

  /** @param {unknown} chunk */
  write(chunk) {
    let size = 1;
    try {
      size = Number(this.size(chunk));
      if (!(size >= 0 && size < Infinity)) throw new RangeError(`invalid size ${size} of a chunk`);
    } catch (error) {
      this.fail(error);
    }
    const isOpen = !this.closing && this.phase !== 'closed';
    if (this.phase === 'errored' || (isOpen && this.phase === 'erroring')) return Promise.reject(this.error);
    if (!isOpen) return Promise.reject(new TypeError('the stream is closed'));
    const done = Promise.withResolvers();
    this.queue.push({ chunk, size, done });
    this.advance();
    return done.promise;
  }

  close() {
    if (this.closing || this.phase === 'errored') return Promise.reject(new TypeError('the stream is closed, or has failed'));
    const closing = (this.closing = Promise.withResolvers());
    this.advance();
    return closing.promise;
  }

  /** @param {unknown} reason */
  abort(reason) {
    if (this.phase === 'closed' || this.phase === 'errored') return Promise.resolve();
    const { done } = (this.aborting ??= { reason, done: Promise.withResolvers(), hadFailed: this.phase === 'erroring' });
    this.fail(reason);
    return done.promise;
  }
}

/** @type {(stream: WritableStream) => Outlet} */
let outletOf;

class WritableStream {
  #outlet;

  static {
    outletOf = (stream) => stream.#outlet;
  }

  /**
   * @param {any} [sink]
   * @param {{ highWaterMark?: unknown, size?: (chunk: unknown) => unknown } | null} [strategy]
   */
  constructor(sink = {}, strategy) {
    if (Object(sink) !== sink) throw new TypeError('the sink of a stream must be an object');
    if (sink.type !== undefined) throw new RangeError(`invalid stream type "${sink.type}"`);
    const [start, write, close, abort] = ['start', 'write', 'close', 'abort'].map((name) => callback(sink, name));
    const [{ highWaterMark = 1 }, size] = [strategy ?? {}, /** @type {(chunk: unknown) => unknown} */ (callback(strategy ?? {}, 'size') ?? (() => 1))];
    if (!(Number(highWaterMark) >= 0)) throw new RangeError(`invalid highWaterMark ${highWaterMark}: expected a number of 0 or more`);
    const controller = { error: (/** @type {unknown} */ error) => this.#outlet.fail(error) };
    /** @type {Sink} */
    const calls = {
      start: () => start?.call(sink, controller),
      write: async (chunk) => write?.call(sink, chunk, controller),
      close: async () => close?.call(sink),
      abort: async (reason) => abort?.call(sink, reason),
    };
    this.#outlet = new Outlet(calls, size, Number(highWaterMark));
    this.#outlet.start();
  }

  get locked() {
    return this.#outlet.lock !== undefined;
  }

  /** @param {unknown} [reason] */
  abort(reason) {
    return this.locked ? Promise.reject(new TypeError('the stream has a writer')) : this.#outlet.abort(reason);
  }

  close() {
    return this.locked ? Promise.reject(new TypeError('the stream has a writer')) : this.#outlet.close();
  }

  getWriter() {
    return new WritableStreamDefaultWriter(this);
  }
}

class WritableStreamDefaultWriter {
  /** @type {Outlet | undefined} Until it releases its lock. */
  #outlet;
  #lock = { ready: deferred(), closed: deferred() };

  /** @param {WritableStream} stream */
  constructor(stream) {
    if (!(stream instanceof WritableStream) || stream.locked) throw new TypeError('a writer needs a stream without one');
    this.#outlet = outletOf(stream);
    this.#outlet.lock = this.#lock;
    this.#outlet.tell();
  }

  get ready() {
    return this.#lock.ready.promise;
  }

  get closed() {
    return this.#lock.closed.promise;
  }

  get desiredSize() {
    if (!this.#outlet) throw released();
    return this.#outlet.desiredSize;
  }

  /** @param {unknown} [chunk] */
  write(chunk) {
    return this.#outlet?.write(chunk) ?? Promise.reject(released());
  }

  close() {
    return this.#outlet?.close() ?? Promise.reject(released());
  }

  /** @param {unknown} [reason] */
  abort(reason) {
    return this.#outlet?.abort(reason) ?? Promise.reject(released());
  }

  releaseLock() {
    if (!this.#outlet) return;
    const before = this.#lock;
    this.#lock = { ready: deferred(), closed: deferred() };
    for (const { reject } of [...Object.values(before), ...Object.values(this.#lock)]) reject(released());
    this.#outlet.lock = undefined;
    this.#outlet = undefined;
  }
}

module.exports = { WritableStream, WritableStreamDefaultWriter };
