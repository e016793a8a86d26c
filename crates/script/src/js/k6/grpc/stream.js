// The streams of `k6/net/grpc`.
'use strict';
const { inRun } = require('../../vu.js');
const { addTimer, clearTimer, forget, listen, nextId } = require('../../loop.js');
const { Client, problem, DEADLINE_EXCEEDED, UNAVAILABLE } = require('./client.js');

const INVALID_ARGUMENT = 3;

class Stream {
  #id = nextId();
  #since = host.time();
  #writes = true;
  #call;
  #tags;
  /** @type {number | undefined} */
  #timer;
  /** @type {Record<string, Function[] | undefined>} */
  #listeners = { data: [], error: [], end: [] };

  /**
   * @param {unknown} client
   * @param {unknown} method
   * @param {import('./client.js').Params} [params]
   */
  constructor(client, method, params) {
    inRun('connecting');
    if (!(client instanceof Client)) throw new Error('the first argument of Stream must be a gRPC client');
    const { step, call, tags } = Client.step(client, method, params ?? {}, { stream: this.#id });
    this.#call = call;
    this.#tags = tags;
    const { error, isMistake } = host.call(step);
    if (error) throw new Error(isMistake ? error : `cannot open the gRPC stream: ${error}`);
    this.#count('grpc_streams');
    const drop = () => void this.#step({ close: call });
    listen(this.#id, { protocol: 'grpc', hear: (answer) => this.#hear(answer), drop });
    if (params?.timeout === undefined) return;
    const left = this.#since + Number(step.timeout) - host.time();
    this.#timer = addTimer(() => this.#over(DEADLINE_EXCEEDED, 'context deadline exceeded'), left, 0);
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
    if (error) this.#over(status ?? INVALID_ARGUMENT, error);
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
    if (event?.kind === 'end') return this.#over();
    this.#count('grpc_streams_msgs_received');
    this.#emit('data', JSON.parse(String(body)));
  }

  /**
   * It has ended, or is ended here: with an error of this side, or because it takes too long.
   * @param {number} [code]
   * @param {string} [why]
   */
  #over(code, why) {
    if (!forget(this.#id)) return;
    clearTimer(this.#timer);
    this.#writes = false;
    const { error, status } = this.#step({ close: this.#call, late: code === DEADLINE_EXCEEDED });
    host.record(host.metric('grpc_req_duration', 3, true), host.time() - this.#since, this.#tags);
    const failure = problem(code ?? status ?? (error ? UNAVAILABLE : 0), why ?? error);
    if (failure && !this.#listeners.error?.length)
      host.log(2, `a gRPC stream without on("error") failed: ${failure.message}`);
    if (failure) this.#emit('error', failure);
    this.#emit('end', {});
  }
}

module.exports = { Stream };
