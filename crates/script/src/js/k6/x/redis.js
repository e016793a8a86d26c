// `k6/x/redis` and `k6/experimental/redis`.
'use strict';
const { inRun } = require('../../vu.js');
const { promised } = require('../../loop.js');
const { text, warnOfOthers } = require('../../values.js');

/** @typedef {{ keys: Record<string, unknown>, timeout?: number }} Server */

/**
 * @param {string} url
 * @returns {Server}
 */
function serverOfUrl(url) {
  const [scheme, user, password, hostname, port, path, query] = host.parseUrl(url, undefined) ?? [];
  if (scheme !== 'redis:' && scheme !== 'rediss:')
    throw new Error('the URL of a Redis client begins with redis:// or rediss://');
  const settings = Object.fromEntries(query.slice(1).split('&').filter(Boolean).map((pair) => pair.split('=')));
  warnOfOthers(settings, ['db'], 'Redis option');
  const keys = {
    to: `${hostname || 'localhost'}:${port || 6379}`,
    tls: scheme === 'rediss:',
    user: (password && decodeURIComponent(user)) || undefined,
    password: decodeURIComponent(password) || undefined,
    database: settings.db ?? (path.slice(1) || undefined),
  };
  return { keys };
}

/**
 * @param {any} options
 * @returns {Server}
 */
function serverOf(options) {
  if (typeof options === 'string') return serverOfUrl(options);
  if (options?.masterName) throw new Error('Redis Sentinel is not supported: name one server');
  if (options?.cluster) {
    warnOfOthers(options.cluster, ['nodes'], 'Redis option');
    // The login and the TLS settings of the first node apply to all nodes.
    /** @type {unknown[]} */
    const nodes = options.cluster.nodes ?? [];
    const first = serverOf(nodes[0]);
    return { ...first, keys: { ...first.keys, other_nodes: nodes.slice(1).map((node) => serverOf(node).keys.to) } };
  }
  const { socket, username, password, database } = options ?? {};
  if (!socket) throw new Error('a Redis client needs a URL, or { socket: { host, port } }');
  warnOfOthers(options, ['socket', 'username', 'password', 'database'], 'Redis option');
  warnOfOthers(socket, ['host', 'port', 'tls', 'readTimeout'], 'Redis option');
  const { ca, cert, key } = socket.tls ?? {};
  const keys = {
    to: `${text(socket.host).includes(':') ? `[${socket.host}]` : socket.host}:${socket.port ?? 6379}`,
    tls: socket.tls ? { ca: ca?.join('\n'), cert, key } : false,
    user: (password && username) || undefined,
    password: password || undefined,
    database,
  };
  return { keys, timeout: socket.readTimeout > 0 ? socket.readTimeout : undefined };
}

/** @param {number} number */
function withoutExponent(number) {
  const [, sign, first, rest = '', power] = /^(-?)(\d)(?:\.(\d+))?e(.+)$/.exec(String(number)) ?? [];
  if (power === undefined) return String(number);
  const zeros = Number(power);
  return sign + (zeros > 0 ? first + rest.padEnd(zeros, '0') : `0.${'0'.repeat(-zeros - 1)}${first}${rest}`);
}

/** @param {unknown} given */
function value(given) {
  if (typeof given === 'boolean') return given ? '1' : '0';
  if (typeof given === 'number') return withoutExponent(given);
  if (typeof given === 'string') return given;
  throw new TypeError('a value for Redis must be a string, a number, or a boolean');
}

/** @param {unknown} given */
const whole = (given) => String(Math.trunc(Number(given)) || 0);
/** @param {any} reply */
const isOne = (reply) => reply === 1;
/** @param {string[]} list */
const pairs = (list) => Object.fromEntries(list.flatMap((name, at) => (at % 2 ? [] : [[name, list[at + 1]]])));

/** @typedef {(given: unknown) => string} Argument */
/** @typedef {{ takes: Argument[], rest?: Argument, gives?: (reply: any) => unknown }} Command */

/** @type {Record<string, Command>} Methods that send the command of their name. */
const COMMANDS = {
  get: { takes: [text] },
  getSet: { takes: [text, value] },
  getDel: { takes: [text] },
  del: { takes: [], rest: text },
  exists: { takes: [], rest: text },
  incr: { takes: [text] },
  incrBy: { takes: [text, whole] },
  decr: { takes: [text] },
  decrBy: { takes: [text, whole] },
  randomKey: { takes: [] },
  mget: { takes: [], rest: text },
  expire: { takes: [text, whole], gives: isOne },
  ttl: { takes: [text] },
  persist: { takes: [text], gives: isOne },
  lpush: { takes: [text], rest: value },
  rpush: { takes: [text], rest: value },
  lpop: { takes: [text] },
  rpop: { takes: [text] },
  lrange: { takes: [text, whole, whole] },
  lindex: { takes: [text, whole] },
  lset: { takes: [text, whole, text] },
  lrem: { takes: [text, whole, text] },
  llen: { takes: [text] },
  hset: { takes: [text, text, value] },
  hsetnx: { takes: [text, text, text], gives: isOne },
  hget: { takes: [text, text] },
  hdel: { takes: [text], rest: text },
  hgetall: { takes: [text], gives: pairs },
  hkeys: { takes: [text] },
  hvals: { takes: [text] },
  hlen: { takes: [text] },
  hincrby: { takes: [text, text, whole] },
  sadd: { takes: [text], rest: value },
  srem: { takes: [text], rest: value },
  sismember: { takes: [text, value], gives: isOne },
  smembers: { takes: [text] },
  srandmember: { takes: [text] },
  spop: { takes: [text] },
};

class Client {
  #server;
  #isConnected = false;

  /** @param {unknown} options */
  constructor(options) {
    this.#server = serverOf(options);
  }

  isConnected() {
    return this.#isConnected;
  }

  /**
   * @param {unknown} name
   * @param {unknown[]} values
   */
  async sendCommand(name, ...values) {
    inRun('a command for Redis');
    const keys = { ...this.#server.keys, command: [text(name), ...values.map(value)], as_json: true };
    this.#isConnected = true;
    /** @type {HostAnswer} */
    const { error, body } = await promised((id) => host.start(id, { ...this.#server, protocol: 'redis', keys }));
    if (error) throw new Error(error);
    const reply = JSON.parse(String(body));
    if (reply === null) throw new Error('redis: nil'); // Scripts look for this text.
    return reply;
  }

  /**
   * @param {unknown} key
   * @param {unknown} given
   * @param {unknown} [seconds]
   */
  set(key, given, seconds) {
    return this.sendCommand('set', text(key), given, ...(Number(whole(seconds)) > 0 ? ['ex', whole(seconds)] : []));
  }
}

for (const [name, { takes, rest, gives }] of Object.entries(COMMANDS)) {
  /**
   * @this {Client}
   * @param {unknown[]} given
   */
  const method = async function (...given) {
    const more = rest ? given.slice(takes.length).map((one) => rest(one)) : [];
    const reply = await this.sendCommand(name.toLowerCase(), ...takes.map((read, at) => read(given[at])), ...more);
    return gives ? gives(reply) : reply;
  };
  Object.defineProperty(Client.prototype, name, { value: method, writable: true, configurable: true });
}

module.exports = { Client };
