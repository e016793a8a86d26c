// The client of `k6/net/grpc`, and its unary calls.
'use strict';
const { my, inInit, inRun } = require('../../vu.js');
const { promised } = require('../../loop.js');
const { milliseconds, warnOfOthers } = require('../../values.js');
const { Schemas, HEALTH } = require('./schemas.js');

/** @typedef {{ metadata?: object, tags?: object, timeout?: unknown, discardResponseMessage?: boolean }} Params */

const [DEADLINE_EXCEEDED, UNAVAILABLE] = [4, 14];
const [TIMEOUT_MS, CALL_TIMEOUT_MS, DEADLINE_MS_MAX] = [60_000, 120_000, 99_999_999];
const SERVING_STATES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
const CONNECT_PARAMS = [
  'plaintext', 'reflect', 'reflectMetadata', 'timeout', 'maxReceiveSize', 'maxSendSize', 'tls', 'authority',
];

/** @param {object | null | undefined} given */
function metadataOf(given) {
  const pairs = Object.entries(given ?? {});
  return Object.fromEntries(
    pairs.map(([name, value]) => [name, name.endsWith('-bin') ? host.b64encode(value, 'rawstd') : String(value)]),
  );
}

/** @param {HostField[]} fields */
function listsOf(fields) {
  /** @type {Record<string, string[]>} */
  const lists = {};
  for (const [name, value] of fields) if (!name.startsWith('grpc-')) (lists[name] ??= []).push(value);
  return lists;
}

/** @type {(code: number, error?: string) => { code: number, message: string, details: unknown[] } | null} */
const problem = (code, error = '') =>
  code === 0 ? null : { code, message: error.replace(/^status \d+ \(\w+\): /, ''), details: [] };

/**
 * @param {unknown} size
 * @param {string} name
 */
function limitOf(size = 0, name) {
  if (!Number.isInteger(size) || Number(size) < 0) throw new Error(`${name} must be a whole number of bytes`);
  return size || undefined;
}

/** @param {any} tls */
function tlsOf({ cert, key, password, cacerts }) {
  return { cert, key, password, ca: cacerts ? [cacerts].flat().join('\n') : undefined };
}

class Client {
  static #count = 0;
  /** Each client has a connection of its own. */
  #number = ++Client.#count;
  #schemas = new Schemas();
  #reflects = false;
  /** @type {{ url: string } | undefined} The keys that all its calls have. */
  #server;

  /** @param {string} path */
  loadProtoset(path) {
    inInit('loadProtoset()');
    this.#schemas.addSet(path);
    return [];
  }

  /**
   * @param {string[] | null | undefined} folders
   * @param {string[]} files
   */
  load(folders, ...files) {
    inInit('load()');
    return files.flatMap((file) => this.#schemas.addFile(folders?.length ? folders : ['.'], file));
  }

  /**
   * @param {unknown} address
   * @param {any} [given]
   */
  connect(address, given) {
    inRun('connecting');
    const params = given ?? {};
    warnOfOthers(params, CONNECT_PARAMS, 'gRPC parameter');
    const server = {
      client: this.#number,
      url: `${params.plaintext ? 'http' : 'https'}://${address}`,
      authority: params.authority,
      tls: params.tls && !params.plaintext ? tlsOf(params.tls) : undefined,
      reflect_metadata: params.reflectMetadata ? metadataOf(params.reflectMetadata) : undefined,
      receive_max: limitOf(params.maxReceiveSize, 'maxReceiveSize'),
      send_max: limitOf(params.maxSendSize, 'maxSendSize'),
    };
    const timeout = milliseconds(params.timeout ?? TIMEOUT_MS, 'timeout');
    const { error } = host.call({ protocol: 'grpc', keys: { ...server, dial: true, waits: host.followsK6 }, timeout });
    if (error) throw new Error(`cannot connect to ${address}: ${error}`);
    this.#server = server;
    this.#reflects = !!params.reflect;
    return true;
  }

  /**
   * The step for a method or a stream of it, as its arguments are now, and the tags of its metrics.
   * @param {Client} client
   * @param {unknown} path
   * @param {Params} params
   * @param {object} keys
   */
  static step(client, path, params, keys) {
    if (!client.#server) throw new Error('the gRPC client has no address yet: call connect() before this');
    host.checkTags(params.tags);
    const call = String(path).replace(/^\//, '');
    const [service, method] = call.split('/');
    const url = `${client.#server.url.replace(/^\w+:\/\//, '')}/${call}`;
    /** @type {HostCall} */
    const step = {
      protocol: 'grpc',
      keys: { ...client.#server, call, metadata: metadataOf(params.metadata), unset_as_null: true, ...keys },
      files: { proto: client.#schemas.filesFor(service, client.#reflects) },
      timeout: milliseconds(params.timeout ?? TIMEOUT_MS, 'timeout'),
    };
    return { step, call, tags: { group: my().group, service, method, name: `/${call}`, url, ...params.tags } };
  }

  /**
   * A unary call, and what makes the response of its answer.
   * @param {unknown} method
   * @param {unknown} message
   * @param {Params | null | undefined} params
   */
  #unary(method, message, params) {
    if (message === undefined || message === null)
      throw new Error('a gRPC call needs a message: pass {} for an empty one');
    const timeout = milliseconds(params?.timeout ?? 0, 'timeout') || CALL_TIMEOUT_MS;
    const deadline = `${Math.ceil(Math.min(Math.max(timeout, 1), DEADLINE_MS_MAX))}ms`;
    const { step, tags } = Client.step(this, method, { ...params, timeout }, { message, deadline });
    const discards = params?.discardResponseMessage;
    /** @param {HostAnswer} answer */
    const respond = (answer) => {
      const { error, status, isLate, isMistake, headers, trailers, took } = answer;
      if (isMistake) throw new Error(error);
      const code = isLate ? DEADLINE_EXCEEDED : (status ?? UNAVAILABLE);
      host.record(host.metric('grpc_req_duration', 3, true), took, { status: code, ...tags });
      return {
        status: code,
        message: code === 0 && !discards && answer.body ? JSON.parse(String(answer.body)) : null,
        error: problem(code, error),
        headers: listsOf(headers),
        trailers: listsOf(trailers),
      };
    };
    return { step, respond };
  }

  /**
   * @param {unknown} method
   * @param {unknown} message
   * @param {Params} [params]
   */
  invoke(method, message, params) {
    const { step, respond } = this.#unary(method, message, params);
    return respond(host.call(step));
  }

  /**
   * @param {unknown} method
   * @param {unknown} message
   * @param {Params} [params]
   */
  async asyncInvoke(method, message, params) {
    const { step, respond } = this.#unary(method, message, params);
    return respond(await promised((id) => host.start(id, step)));
  }

  healthCheck(service = '') {
    const { message, error } = this.invoke(`${HEALTH}/Check`, { service });
    if (error) throw new Error(`the health check failed: ${error.message}`);
    return { status: SERVING_STATES.indexOf(message.status) };
  }

  close() {
    if (this.#server) host.call({ protocol: 'grpc', keys: { ...this.#server, dial: false }, timeout: TIMEOUT_MS });
    this.#server = undefined;
  }
}

module.exports = { Client, problem, DEADLINE_EXCEEDED, UNAVAILABLE };
