// The streams of `k6/net/grpc`.
'use strict';
const { inRun } = require('../../vu.js');
const { addTimer, clearTimer, forget, listen, nextId } = require('../../loop.js');
const { milliseconds } = require('../../values.js');
const { Client } = require('./client.js');
const { deadlineOf } = require('./params.js');
const { Code, LATE, codeOf, fieldsOf, failureOf } = require('./status.js');

/** @typedef {{ code: number, text: string }} Abort Why the client has ended a stream. */

/** @type {Abort} */
const TIMED_OUT = { code: Code.DEADLINE_EXCEEDED, text: LATE };
/** @type {Abort} */
const CLIENT_CLOSED = { code: Code.CANCELLED, text: 'the client was closed' };

class Stream {
  #id = nextId();
  #since = host.time();
  #writes = true;
  #call;
  #opening;
  #tags;
  #discards;
  /** Stops the client from cancelling it. */
  #leaveClient;
  /** @type {number | undefined} */
  #timer;
  /** @type {Record<string, Function[] | undefined>} */
  #listeners = { data: [], error: [], end: [], status: [] };

  /**
   * @param {unknown} client
   * @param {unknown} method
   * @param {import('./params.js').Params} [params]
   */
  constructor(client, method, params) {
    inRun('connecting');
    if (!(client instanceof Client)) throw new Error('the first argument of Stream must be a gRPC client');
    const timeout = milliseconds(params?.timeout ?? 0, 'timeout') || undefined;
    const keys = { stream: this.#id, deadline: timeout && deadlineOf(timeout) };
    const { step, call, tags, refusal } = Client.step(client, method, { ...params, timeout }, keys);
    if (refusal) throw new Error(`cannot open the gRPC stream: ${refusal}`);
    this.#call = call;
    this.#opening = step;
    this.#tags = tags;
    this.#discards = !!params?.discardResponseMessage;

    const { error, isMistake } = host.call(step);
    if (error) throw new Error(isMistake ? error : `cannot open the gRPC stream: ${error}`);
    this.#count('grpc_streams');

    const cancel = () => this.#abort(CLIENT_CLOSED);
    Client.streamsOf(client).add(cancel);
    this.#leaveClient = () => Client.streamsOf(client).delete(cancel);
    const drop = () => {
      this.#leaveClient();
      this.#step({ close: call });
    };
    listen(this.#id, { protocol: 'grpc', hear: (answer) => this.#hear(answer), drop });
    if (timeout) this.#timer = addTimer(() => this.#abort(TIMED_OUT), this.#since + timeout - host.time(), 0);
  }

  /**
   * @param {string} event
   * @param {Function} work
   */
  on(event, work) {
    if (typeof work !== 'function') throw new TypeError(`on("${event}") needs a function to call`);
    if (!this.#listeners[event]?.push(work))
      host.warn(`a gRPC stream has no event "${event}": use data, error, or end`);
  }

  /** @param {unknown} message */
  write(message) {
    if (!this.#writes) return;
    if (message === undefined || message === null) {
      return host.log(2, 'write() of a gRPC stream was called without a message, so nothing was sent');
    }
    const { error, status } = this.#step({ send: message });
    if (error) this.#abort({ code: status ?? Code.UNKNOWN, text: error });
    else this.#count('grpc_streams_msgs_sent');
  }

  end() {
    if (this.#writes) this.#step({ finish: true });
    this.#writes = false;
  }

  /** @param {object} keys */
  #step(keys) {
    return host.call({ protocol: 'grpc', keys: { stream: this.#id, ...keys } });
  }

  /** @param {string} name */
  #count(name) {
    host.record(host.metric(name, 0, false), 1, this.#tags);
  }

  /**
   * @param {string} event
   * @param {unknown} value
   */
  #emit(event, value) {
    const ts = Math.floor(Date.now() / 1000);
    for (const work of this.#listeners[event] ?? []) work(value, { ts });
  }

  /** @param {HostAnswer} answer */
  #hear({ event, body }) {
    if (event?.kind === 'end') return this.#close()?.();
    this.#count('grpc_streams_msgs_received');
    try {
      this.#emit('data', this.#discards ? {} : JSON.parse(String(body)));
    } catch (error) {
      // The exception ends the iteration, and so the stream. The other listeners learn of that first.
      this.#close({ code: Code.UNKNOWN, text: String(error) })?.();
      throw error;
    }
  }

  /**
   * Ends the stream at once. Its listeners are called later, because the script may still be adding them.
   * @param {Abort} abort
   */
  #abort(abort) {
    const notify = this.#close(abort);
    if (notify) addTimer(notify, 0, 0);
  }

  /**
   * Closes the stream unless it is closed, and returns the function that calls its listeners.
   * @param {Abort} [abort]
   */
  #close(abort) {
    if (!forget(this.#id)) return undefined;
    clearTimer(this.#timer);
    this.#leaveClient();
    this.#writes = false;

    const answer = this.#step({ close: this.#call, late: abort === TIMED_OUT });
    const code = abort?.code ?? codeOf(answer) ?? (answer.error ? Code.UNAVAILABLE : Code.OK);
    // After a mistake of the script, the call itself has either ended already, or is cancelled.
    const status = abort?.code === Code.UNKNOWN ? (answer.status ?? Code.CANCELLED) : code;
    const tags = { status, ...this.#tags };
    host.record(host.metric('grpc_req_duration', 3, true), host.time() - this.#since, tags);

    return () => {
      if (code !== Code.OK) {
        const { error } = failureOf(this.#opening, code, abort?.text ?? answer.error, fieldsOf(answer).trailers);
        // k6 reports a cancelled stream as an error without a status.
        if (code === Code.CANCELLED && host.meets('GrpcCancel')) error.code = Code.UNKNOWN;
        if (!this.#listeners.error?.length) host.log(2, `a gRPC stream without on("error") failed: ${error.message}`);
        this.#emit('error', error);
      }
      this.#emit('end', {});
    };
  }
}

module.exports = { Stream };
