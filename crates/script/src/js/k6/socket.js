// A WebSocket connection with its metrics, for `k6/ws` and `k6/websockets`.
'use strict';
const { my, inRun, settings } = require('../vu.js');
const { nextId } = require('../loop.js');
const { isBytes } = require('../values.js');

/**
 * @typedef {object} Params
 * @property {Record<string, unknown>} [headers]
 * @property {object} [tags]
 * @property {string} [compression]
 * @property {{ cookies?: HostJar }} [jar]
 */

/** @type {Map<string, number>} */
const ids = new Map();
/** @type {(name: string, isTime: boolean, value: number, tags: HostTags) => void} */
const record = (name, isTime, value, tags) => {
  const id = ids.get(name) ?? host.metric(name, isTime ? 3 : 0, isTime);
  ids.set(name, id);
  host.record(id, value, tags);
};

/**
 * Reports a mistake that only k6 minds.
 * @param {string} mistake
 */
function refuseLikeK6(mistake) {
  if (host.meets('SocketArgument')) throw new TypeError(mistake);
}

class Connection {
  id = nextId();
  since = host.time();
  /** @type {number[]} The times of pings that were not answered yet. */
  pings = [];
  /** @type {Record<string, string>} */
  headers = {};

  /**
   * @param {string} url
   * @param {Params | null | undefined} params
   * @param {unknown[]} [subprotocols]
   */
  constructor(url, params, subprotocols) {
    inRun('connecting');
    const headers = Object.fromEntries(
      Object.entries(params?.headers ?? {}).map(([name, value]) => [name, String(value)]),
    );
    const userAgent = settings().userAgent ?? host.userAgent;
    if (userAgent && !Object.keys(headers).some((name) => name.toLowerCase() === 'user-agent')) {
      headers['User-Agent'] = userAgent;
    }
    const algorithm = String(params?.compression ?? '').trim();
    const compression = algorithm === 'deflate';
    if (algorithm && !compression) refuseLikeK6(`the compression \`${algorithm}\` is not supported: use \`deflate\``);
    const keys = { socket: this.id, connect: url, headers, subprotocols, compression, pings: true, redirects: 0 };
    /** @type {HostCall} */
    this.opening = { protocol: 'websocket', keys, jar: params?.jar?.cookies };
    host.checkTags(params?.tags);
    /** @type {Record<string, unknown>} Its group may have ended when it records a value. */
    this.tags = { group: my().group, url, name: url, ...params?.tags };
  }

  /** @param {HostAnswer} answer The end of `opening`. */
  opened({ status = 0, headers }) {
    this.headers = host.headers(headers);
    if (status) this.tags = { status, subproto: this.headers['Sec-Websocket-Protocol'] ?? '', ...this.tags };
    record('ws_connecting', true, host.time() - this.since, this.tags);
    this.count('ws_sessions');
  }

  /** @param {'ws_sessions' | 'ws_msgs_sent' | 'ws_msgs_received'} name */
  count(name) {
    record(name, false, 1, this.tags);
  }

  /** @param {object} keys */
  step(keys) {
    return host.call({ protocol: 'websocket', keys: { socket: this.id, ...keys } }).error;
  }

  /** @param {unknown} data */
  send(data) {
    const error = this.step(isBytes(data) ? { base64: host.b64encode(data, 'std') } : { send: String(data) });
    if (!error || host.followsK6) this.count('ws_msgs_sent');
    return error;
  }

  ping() {
    this.pings.push(host.time());
    return this.step({ ping: true });
  }

  /** @param {HostEventKind} kind Of an event that has arrived. */
  heard(kind) {
    if (kind === 'text' || kind === 'binary') this.count('ws_msgs_received');
    const since = kind === 'pong' ? this.pings.shift() : undefined;
    if (since !== undefined) record('ws_ping', true, host.time() - since, this.tags);
  }

  /**
   * The step that closes it.
   * @param {unknown} [code]
   * @param {string} [reason]
   * @returns {HostCall}
   */
  closing(code, reason) {
    return { protocol: 'websocket', keys: { socket: this.id, close: true, code, reason }, timeout: 1000 };
  }

  ended() {
    record('ws_session_duration', true, host.time() - this.since, this.tags);
  }
}

/** @param {number | undefined} code Of a close frame. */
const isExpected = (code) => code === 1000 || code === 1001;

module.exports = { Connection, isExpected, refuseLikeK6 };
