// `k6/x/sql`.
'use strict';
const { inRun } = require('../../../vu.js');
const { nextId } = require('../../../loop.js');
const { milliseconds, warnOfOthers } = require('../../../values.js');
const { parseResult, parameterKeys } = require('./values.js');

/** @typedef {{ url: string, user?: string, password?: string, keepsTimeAsBytes?: boolean }} Server */

/** @param {string} name */
const bracketed = (name) => (name.includes(':') ? `[${name}]` : name);
/** @param {[string, string][]} pairs */
const queryOf = (pairs) => (pairs.length ? `?${pairs.map((it) => it.map(encodeURIComponent).join('=')).join('&')}` : '');

/**
 * A URL, or settings such as `host=db user=ann`.
 * @param {string} source
 * @returns {Server}
 */
function postgres(source) {
  if (/^postgres(ql)?:\/\//.test(source)) return { url: source };
  const pairs = [...source.matchAll(/(\w+)\s*=\s*(?:'((?:\\.|[^'])*)'|(\S*))/g)];
  const settings = Object.fromEntries(pairs.map(([, name, quoted, plain]) => [name, (quoted ?? plain).replace(/\\(.)/g, '$1')]));
  const { host: name = 'localhost', port = '5432', dbname = '', user, password, ...others } = settings;
  const ports = String(port).split(',');
  const hosts = String(name).split(',').map((one, index) => `${bracketed(one)}:${(ports[index] ?? ports[0]) || 5432}`);
  return { url: `postgres://${hosts.join(',')}/${encodeURIComponent(dbname)}${queryOf(Object.entries(others))}`, user, password };
}

/** @type {Record<string, string>} */
const TLS_MODES = { false: 'disable', preferred: 'prefer', 'skip-verify': 'require', true: 'verify-full' };

/**
 * `USER:PASSWORD@tcp(HOST:PORT)/DATABASE?tls=true`, as Go's driver takes it.
 * @param {string} source
 * @returns {Server}
 */
function mysql(source) {
  const [, user, password, address, database, query] =
    /^(?:([^:@]*)(?::(.*))?@)?(?:tcp(?:\((.*)\))?)?\/([^/?]*)(?:\?(.*))?$/.exec(source) ?? [];
  if (database === undefined) throw new Error('write the source of MySQL as USER:PASSWORD@tcp(HOST:PORT)/DATABASE');
  const settings = Object.fromEntries((query ?? '').split('&').filter(Boolean).map((pair) => pair.split('=')));
  warnOfOthers(settings, ['tls', 'multiStatements', 'parseTime'], 'MySQL parameter');
  const mode = TLS_MODES[settings.tls ?? 'false'] ?? 'verify-full';
  const keepsTimeAsBytes = !/^(true|1)$/i.test(settings.parseTime);
  return { url: `mysql://${address || '127.0.0.1'}/${database}?sslmode=${mode}`, user, password, keepsTimeAsBytes };
}

class Database {
  #keys;
  #parsesTime;

  /** @param {Server} server */
  constructor({ keepsTimeAsBytes, ...server }) {
    this.#keys = { ...server, handle: nextId(), driver_types: host.followsK6 };
    this.#parsesTime = !keepsTimeAsBytes;
  }

  /**
   * @param {number | undefined} timeout
   * @param {unknown} query
   * @param {unknown[]} values
   * @returns {{ rows: object[], count: number, last_id: number | null }}
   */
  #run(timeout, query, values) {
    inRun('a query');
    const keys = { ...this.#keys, query: String(query), ...parameterKeys(values, this.#keys.url.startsWith('mysql')) };
    const { error, body } = host.call({ protocol: 'sql', keys, timeout });
    if (error) throw new Error(error);
    return parseResult(String(body), this.#parsesTime);
  }

  /** @param {{ count: number, last_id: number | null }} done */
  #result({ count, last_id: id }) {
    const lastInsertId = () => {
      if (this.#keys.url.startsWith('postgres')) throw new Error('PostgreSQL has no lastInsertId; use RETURNING');
      return id ?? 0;
    };
    return { rowsAffected: () => count, lastInsertId };
  }

  /** @type {(query: unknown, ...values: unknown[]) => object[]} */
  query(query, ...values) {
    return this.#run(undefined, query, values).rows;
  }

  /** @type {(timeout: unknown, query: unknown, ...values: unknown[]) => object[]} */
  queryWithTimeout(timeout, query, ...values) {
    return this.#run(milliseconds(timeout, 'timeout'), query, values).rows;
  }

  /** @type {(query: unknown, ...values: unknown[]) => object} */
  exec(query, ...values) {
    return this.#result(this.#run(undefined, query, values));
  }

  /** @type {(timeout: unknown, query: unknown, ...values: unknown[]) => object} */
  execWithTimeout(timeout, query, ...values) {
    return this.#result(this.#run(milliseconds(timeout, 'timeout'), query, values));
  }

  close() {
    inRun('closing a database');
    const { error } = host.call({ protocol: 'sql', keys: { ...this.#keys, close: true } });
    if (error) throw new Error(error);
  }
}

/**
 * @param {unknown} driver
 * @param {unknown} source
 * @param {object} [options] Those of a pool; here, a VU has one connection.
 */
function open(driver, source, options) {
  const name = typeof driver === 'symbol' ? driver.description?.split('/').at(-1) : driver;
  if (name !== 'postgres' && name !== 'mysql') throw new Error('import the driver k6/x/sql/driver/postgres or k6/x/sql/driver/mysql');
  warnOfOthers(options ?? {}, [], 'option of a pool');
  return new Database({ postgres, mysql }[name](String(source)));
}

module.exports = { open };
