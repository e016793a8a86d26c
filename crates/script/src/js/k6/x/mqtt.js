// `k6/x/mqtt`. Like the extension, it speaks MQTT 3.1.1, with QoS 0 unless a call names another.
'use strict';
const { inRun } = require('../../vu.js');
const { nextId, addTimer, listen, forget } = require('../../loop.js');
const { data, warnOnce, warnOfOthers } = require('../../values.js');
const { declare, record, count } = require('./messages.js');

/** @typedef {{ tags?: object, qos?: number, retain?: boolean }} Params */
/** @typedef {{ tags?: object, keepalive?: number, clean_session?: boolean, connect_timeout?: number, servers?: string[] }} Connecting */

const QoS = { AtMostOnce: 0, AtLeastOnce: 1, ExactlyOnce: 2 };

/** @param {string} url */
const asOurs = (url) => url.replace(/^tcp:/, 'mqtt:').replace(/^(ssl|tls):/, 'mqtts:');

class Client {
  #options;
  /** @type {Record<string, Function>} */
  #handlers = {};
  /** @type {{ socket: number } | undefined} The keys of its connection, while it has one. */
  #keys;
  /** @type {[string[], Connecting]} */
  #last = [[], {}];

  /** @param {any} [options] */
  constructor(options) {
    this.#options = options ?? {};
    warnOfOthers(this.#options, ['client_id', 'username', 'password', 'credentials_provider', 'will', 'tags', 'stamp'], 'MQTT option');
  }

  get connected() {
    return this.#keys !== undefined;
  }

  /** @type {(event: string, handler: Function) => void} */
  on(event, handler) {
    if (!['connect', 'message', 'end', 'reconnect', 'error'].includes(event)) throw new Error(`MQTT has no event \`${event}\``);
    this.#handlers[event] = handler;
  }

  /** @type {(event: string, ...values: unknown[]) => void} Handlers run after the call that causes their event. */
  #fire(event, ...values) {
    if (this.#handlers[event]) addTimer(this.#handlers[event], 0, 0, values);
  }

  /** @type {(method: string, own?: object) => HostTags} */
  #tags(method, own) {
    return { method, ...this.#options.tags, ...this.#last[1].tags, ...own };
  }

  /** @type {(method: string, message: string, tags?: object) => void} Without a handler, an error is thrown. */
  #fail(method, message, tags) {
    count('mqtt_errors', 1, this.#tags(method, tags));
    const error = Object.assign(new Error(message), { name: 'MQTTError', method });
    if (!this.#handlers.error) throw error;
    this.#fire('error', error);
  }

  /** @type {(method: string, keys: object, tags?: object) => boolean} */
  #step(method, keys, tags) {
    const answer = this.#keys && host.call({ protocol: 'mqtt', keys: { ...this.#keys, ...keys } });
    const error = answer ? answer.error : 'not connected';
    if (answer) record(answer, this.#tags(method, tags));
    if (error) this.#fail(method, error, tags);
    else count('mqtt_calls', 1, this.#tags(method, tags));
    return !error;
  }

  /** @param {HostAnswer} answer */
  #hear(answer) {
    if (answer.event?.kind === 'end') {
      this.#drop();
      this.#fail('connect', `the connection was lost: ${answer.body}`);
      return this.#fire('end');
    }
    const topic = answer.headers.find(([name]) => name === 'topic')?.[1];
    record(answer, this.#tags('message', { topic }));
    count('mqtt_messages_received', 1, this.#tags('message', { topic }));
    this.#handlers.message?.(topic, answer.body);
  }

  #drop() {
    if (!this.#keys) return;
    const keys = { ...this.#keys, close: true };
    forget(keys.socket);
    this.#keys = undefined;
    return host.call({ protocol: 'mqtt', keys, timeout: 1000 }).error;
  }

  /** @type {(url: string | Connecting, options?: Connecting) => void} */
  connect(url, options) {
    inRun('connecting');
    const given = (typeof url === 'string' ? options : url) ?? {};
    warnOfOthers(given, ['keepalive', 'connect_timeout', 'clean_session', 'servers', 'tags'], 'MQTT option');
    if (given.clean_session === false) warnOnce('`clean_session: false` is not supported: each connection begins a new session');
    this.#drop();
    this.#last = [[...(typeof url === 'string' ? [url] : []), ...(given.servers ?? [])], given];
    const { client_id, will, credentials_provider: provide } = this.#options;
    const { username: user, password } = provide?.() ?? this.#options;
    const last = will && [will.topic, will.payload, will.qos ?? 0, Boolean(will.retain)];
    let error = 'there is no URL to connect to';
    for (const server of this.#last[0]) {
      const keys = { socket: nextId(), url: asOurs(server), version: 3, client_id, user, password, will: last, keep_alive: given.keepalive };
      error = host.call({ protocol: 'mqtt', keys, timeout: given.connect_timeout }).error ?? '';
      this.#keys = keys;
      if (error) {
        this.#drop();
        continue;
      }
      listen(keys.socket, { protocol: 'mqtt', hear: (answer) => this.#hear(answer), drop: () => void this.#drop() });
      count('mqtt_calls', 1, this.#tags('connect'));
      return this.#fire('connect');
    }
    this.#fail('connect', error);
  }

  reconnect() {
    this.#fire('reconnect');
    this.connect({ ...this.#last[1], servers: this.#last[0] });
  }

  /** @param {Params} [params] */
  end(params) {
    const error = this.#drop();
    if (error) this.#fail('end', error, params?.tags);
    else count('mqtt_calls', 1, this.#tags('end', params?.tags));
    this.#fire('end');
  }

  /** @type {(topics: string | string[] | Record<string, number>, params?: Params) => void} */
  subscribe(topics, params) {
    const isList = typeof topics === 'string' || Array.isArray(topics);
    const all = isList ? [topics].flat().map((topic) => [topic, params?.qos ?? 0]) : Object.entries(topics);
    for (const [subscribe, qos] of all) this.#step('subscribe', { subscribe, qos, receive: 0 }, params?.tags);
  }

  /** @type {(topics: string | string[], params?: Params) => void} */
  unsubscribe(topics, params) {
    for (const unsubscribe of [topics].flat()) this.#step('unsubscribe', { unsubscribe }, params?.tags);
  }

  /** @type {(topic: string, payload: unknown, params?: Params) => void} */
  publish(topic, payload, params) {
    const base64 = host.b64encode(data(payload, 'publish()'), 'std');
    const keys = { publish: topic, base64, qos: params?.qos ?? 0, retain: params?.retain, stamp: this.#options.stamp };
    const tags = { topic, ...params?.tags };
    if (this.#step('publish', keys, tags)) count('mqtt_messages_sent', 1, this.#tags('publish', tags));
  }
}

for (const name of /** @type {const} */ (['connect', 'end', 'subscribe', 'unsubscribe', 'publish'])) {
  /** @type {(this: Client, ...values: unknown[]) => Promise<void>} */
  const value = async function (...values) {
    Reflect.apply(this[name], this, values);
  };
  Object.defineProperty(Client.prototype, `${name}Async`, { value, writable: true, configurable: true });
}

/** @param {import('./messages.js').Metric[]} metrics */
function of(metrics) {
  declare(metrics, ['mqtt_calls', 'mqtt_errors', 'mqtt_messages_sent', 'mqtt_messages_received']);
  return { Client, QoS };
}

module.exports = { of };
