// The client of `k6/net/grpc`, and its unary calls.
'use strict';
const { my, inInit, inRun, settings } = require('../../vu.js');
const { promised } = require('../../loop.js');
const { milliseconds } = require('../../values.js');
const { Schemas, HEALTH } = require('./schemas.js');
const { Code, LATE, codeOf, fieldsOf, listsOf, failureOf } = require('./status.js');
const {
  checkCallParams, checkConnectParams, metadataOf, unsendable, limitOf, deadlineOf, withSpecialNumbers,
} = require('./params.js');

/** @typedef {import('./params.js').Params} Params */

const [TIMEOUT_MS, CALL_TIMEOUT_MS] = [60_000, 120_000];
const K6_RECEIVE_BYTES_MAX = 4 << 20;
const SERVING_STATES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];

/**
 * The answer for a call that the client does not send.
 * @param {string} error
 * @returns {HostAnswer}
 */
function unsent(error) {
  return { error, status: Code.INTERNAL, headers: [], trailers: [], isLate: false, isMistake: false, took: 0 };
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
  #hasReflected = false;
  /** @type {Set<() => void>} Each function cancels an open stream. */
  #streams = new Set();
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
    const paths = folders?.length ? folders.map((folder) => folder.replace(/^file:\/\//, '')) : ['.'];
    return this.#schemas.addFiles(paths, files);
  }

  /**
   * @param {unknown} address
   * @param {any} [given]
   */
  connect(address, given) {
    inRun('connecting');
    const params = given ?? {};
    checkConnectParams(params);
    const defaultReceiveLimit = host.followsK6 ? K6_RECEIVE_BYTES_MAX : undefined;
    const server = {
      client: this.#number,
      url: `${params.plaintext ? 'http' : 'https'}://${address}`,
      authority: params.authority || undefined,
      user_agent: settings().userAgent || undefined,
      // A client that has used reflection still knows the services at its next connection.
      reflect: (this.#hasReflected ||= !!params.reflect),
      tls: params.tls && !params.plaintext ? tlsOf(params.tls) : undefined,
      reflect_metadata: params.reflectMetadata ? metadataOf(params.reflectMetadata) : undefined,
      receive_max: limitOf(params.maxReceiveSize, 'maxReceiveSize') ?? defaultReceiveLimit,
      send_max: limitOf(params.maxSendSize, 'maxSendSize'),
    };
    const timeout = milliseconds(params.timeout ?? TIMEOUT_MS, 'timeout');
    const { error } = host.call({ protocol: 'grpc', keys: { ...server, dial: true, waits: host.followsK6 }, timeout });
    if (error) throw new Error(`cannot connect to ${address}: ${error}`);
    this.#server = server;

    if (params.reflect) {
      // A call can still ask for its own service, with its own metadata, if the server does not list its services.
      const keys = { ...server, call: `${HEALTH}/Check`, discover: true };
      const listing = host.call({ protocol: 'grpc', keys, timeout });
      if (listing.error && host.meets('GrpcReflection')) throw new Error(`${address}: ${listing.error}`);
    }
    return true;
  }

  /** @param {Client} client */
  static streamsOf(client) {
    return client.#streams;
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
    checkCallParams(params);
    const metadata = metadataOf(params.metadata);
    const call = String(path).replace(/^\//, '');
    const [service, method] = call.split('/');
    const url = `${client.#server.url.replace(/^\w+:\/\//, '')}/${call}`;
    /** @type {HostCall} */
    const step = {
      protocol: 'grpc',
      keys: { ...client.#server, call, metadata, unset_as_null: true, ...keys },
      files: { proto: client.#schemas.filesFor(service) },
      timeout: milliseconds(params.timeout ?? TIMEOUT_MS, 'timeout'),
    };
    const tags = { group: my().group, service, method, name: `/${call}`, url, ...params.tags };
    return { step, call, tags, refusal: unsendable(metadata) };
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
    const keys = { message: withSpecialNumbers(message), deadline: deadlineOf(timeout) };
    const { step, tags, refusal } = Client.step(this, method, { ...params, timeout }, keys);
    const discards = params?.discardResponseMessage;
    /** @param {HostAnswer} answer */
    const respond = (answer) => {
      const { error, isLate, isMistake, took } = answer;
      if (isMistake) throw new Error(error);
      const code = isLate ? Code.DEADLINE_EXCEEDED : (codeOf(answer) ?? Code.UNAVAILABLE);
      if (!refusal) host.record(host.metric('grpc_req_duration', 3, true), took, { status: code, ...tags });

      const { headers, trailers } = fieldsOf(answer);
      const failure = code === Code.OK ? undefined : failureOf(step, code, isLate ? LATE : error, trailers);
      // A server can send a message before it fails.
      const received = discards || !answer.body ? null : JSON.parse(String(answer.body));
      return {
        status: code,
        message: discards ? null : (received ?? failure?.emptyMessage ?? null),
        error: failure?.error ?? null,
        headers: listsOf(headers),
        trailers: listsOf(trailers),
      };
    };
    return { step, respond, refusal };
  }

  /**
   * @param {unknown} method
   * @param {unknown} message
   * @param {Params} [params]
   */
  invoke(method, message, params) {
    const { step, respond, refusal } = this.#unary(method, message, params);
    return respond(refusal ? unsent(refusal) : host.call(step));
  }

  /**
   * @param {unknown} method
   * @param {unknown} message
   * @param {Params} [params]
   */
  async asyncInvoke(method, message, params) {
    const { step, respond, refusal } = this.#unary(method, message, params);
    return respond(refusal ? unsent(refusal) : await promised((id) => host.start(id, step)));
  }

  healthCheck(service = '') {
    const { message, error } = this.invoke(`${HEALTH}/Check`, { service });
    if (error) throw new Error(`the health check failed: ${error.message}`);
    return { status: SERVING_STATES.indexOf(message.status) };
  }

  close() {
    this.#streams.forEach((cancel) => cancel());
    if (this.#server) host.call({ protocol: 'grpc', keys: { ...this.#server, dial: false }, timeout: TIMEOUT_MS });
    this.#server = undefined;
  }
}

module.exports = { Client };
