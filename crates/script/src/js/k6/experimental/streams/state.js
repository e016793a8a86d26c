// The state of a readable stream, which the stream, its controller, and its reader share.
// See https://streams.spec.whatwg.org/#rs-default-controller-abstract-ops.
'use strict';

/** @typedef {{ value: unknown, done: boolean }} ReadResult */
/**
 * The lock of a reader.
 * @typedef {{ closed: PromiseWithResolvers<void>, reads: PromiseWithResolvers<ReadResult>[] }} Lock
 */
/**
 * @typedef {object} Source
 * @property {() => unknown} start
 * @property {() => unknown} pull
 * @property {(reason: unknown) => unknown} cancel
 */

/**
 * A reader's promise `closed`. Few scripts await it, so its rejection does not count as unhandled.
 * @returns {PromiseWithResolvers<void>}
 */
function closing() {
  /** @type {PromiseWithResolvers<void>} */
  const closed = Promise.withResolvers();
  closed.promise.catch(() => {});
  return closed;
}

/**
 * The result of a call as a promise, which rejects if the call throws.
 * @param {() => unknown} work
 */
function attempt(work) {
  try {
    return Promise.resolve(work());
  } catch (error) {
    return Promise.reject(error);
  }
}

class State {
  /** @type {'readable' | 'closed' | 'errored'} */
  #phase = 'readable';
  /** @type {unknown} */
  #error;
  /** @type {Lock | undefined} */
  #lock;
  /** @type {{ chunk: unknown, size: number }[]} */
  #queue = [];
  #queuedSize = 0;
  #isStarted = false;
  #isClosing = false;
  #isPulling = false;
  #pullsAgain = false;
  #source;
  #highWaterMark;
  #sizeOf;

  /**
   * @param {Source} source
   * @param {number} highWaterMark
   * @param {(chunk: unknown) => unknown} sizeOf
   */
  constructor(source, highWaterMark, sizeOf) {
    this.#source = source;
    this.#highWaterMark = highWaterMark;
    this.#sizeOf = sizeOf;
  }

  get isLocked() {
    return this.#lock !== undefined;
  }

  /** True while the source can enqueue and close. */
  get isOpen() {
    return this.#phase === 'readable' && !this.#isClosing;
  }

  get desiredSize() {
    if (this.#phase === 'errored') return null;
    return this.#phase === 'closed' ? 0 : this.#highWaterMark - this.#queuedSize;
  }

  start() {
    const started = () => {
      this.#isStarted = true;
      this.#pullIfNeeded();
    };
    Promise.resolve(this.#source.start()).then(started, (error) => this.fail(error));
  }

  #pullIfNeeded() {
    if (!this.isOpen || !this.#isStarted) return;
    if (!this.#lock?.reads.length && this.#queuedSize >= this.#highWaterMark) return;
    if (this.#isPulling) {
      this.#pullsAgain = true;
      return;
    }
    this.#isPulling = true;
    const pulled = () => {
      const again = this.#pullsAgain;
      this.#isPulling = this.#pullsAgain = false;
      if (again) this.#pullIfNeeded();
    };
    attempt(this.#source.pull).then(pulled, (error) => this.fail(error));
  }

  /** @param {unknown} chunk */
  enqueue(chunk) {
    const read = this.#lock?.reads.shift();
    if (read) read.resolve({ value: chunk, done: false });
    else this.#store(chunk);
    this.#pullIfNeeded();
  }

  /** @param {unknown} chunk */
  #store(chunk) {
    try {
      const size = Number(this.#sizeOf(chunk));
      if (!(size >= 0 && size < Infinity)) throw new RangeError(`invalid chunk size ${size}: expected 0 or more`);
      this.#queue.push({ chunk, size });
      this.#queuedSize += size;
    } catch (error) {
      this.fail(error);
      throw error;
    }
  }

  /** Takes effect when the queue is empty. */
  close() {
    this.#isClosing = true;
    if (this.#queue.length === 0) this.#end();
  }

  #end() {
    this.#phase = 'closed';
    this.#queue = [];
    this.#lock?.closed.resolve();
    for (const read of this.#lock?.reads.splice(0) ?? []) read.resolve({ value: undefined, done: true });
  }

  /** @param {unknown} error */
  fail(error) {
    if (this.#phase !== 'readable') return;
    this.#phase = 'errored';
    this.#error = error;
    this.#queue = [];
    this.#lock?.closed.reject(error);
    for (const read of this.#lock?.reads.splice(0) ?? []) read.reject(error);
  }

  /** @param {unknown} reason */
  cancel(reason) {
    if (this.#phase === 'closed') return Promise.resolve();
    if (this.#phase === 'errored') return Promise.reject(this.#error);
    this.#end();
    return attempt(() => this.#source.cancel(reason)).then(() => undefined);
  }

  /** @returns {Lock} */
  acquire() {
    if (this.#lock) throw new TypeError('the stream is locked: call releaseLock() on its reader first');
    this.#lock = { closed: closing(), reads: [] };
    if (this.#phase === 'closed') this.#lock.closed.resolve();
    if (this.#phase === 'errored') this.#lock.closed.reject(this.#error);
    return this.#lock;
  }

  /**
   * @param {Lock} lock
   * @param {Error} error Rejects the reader's promises.
   */
  release(lock, error) {
    if (this.#phase !== 'readable') lock.closed = closing();
    lock.closed.reject(error);
    this.#lock = undefined;
    for (const read of lock.reads.splice(0)) read.reject(error);
  }

  /**
   * @param {Lock} lock
   * @returns {Promise<ReadResult>}
   */
  read(lock) {
    if (this.#phase === 'closed') return Promise.resolve({ value: undefined, done: true });
    if (this.#phase === 'errored') return Promise.reject(this.#error);
    /** @type {PromiseWithResolvers<ReadResult>} */
    const read = Promise.withResolvers();
    const next = this.#queue.shift();
    if (next) {
      this.#queuedSize = Math.max(0, this.#queuedSize - next.size);
      read.resolve({ value: next.chunk, done: false });
    } else {
      lock.reads.push(read);
    }
    if (this.#isClosing && this.#queue.length === 0) this.#end();
    else this.#pullIfNeeded();
    return read.promise;
  }
}

module.exports = { State };
