// The parts of a URL, and their text form. The host does the parsing.
'use strict';

/**
 * The query and the fragment include their first character, which can be all that they have.
 * @typedef {object} UrlRecord
 * @property {string} protocol
 * @property {string} username
 * @property {string} password
 * @property {string | undefined} hostname Undefined without `//`, as in `mailto:ann@example.com`.
 * @property {string} port
 * @property {string} pathname
 * @property {string} query
 * @property {string} fragment
 */

/** @param {string} protocol */
const isSpecial = (protocol) => /^(https?|wss?|ftp|file):$/.test(protocol);

/**
 * @param {string} text
 * @param {UrlRecord} [base]
 * @returns {UrlRecord | undefined}
 */
function parse(text, base) {
  const parts = host.parseUrl(text.toWellFormed(), base && format(base));
  if (!parts) return undefined;
  const [protocol, username, password, hostname, port, pathname, search, hash] = parts;
  // The host does not tell an empty part from a missing one.
  const [, scheme, path, query, fragment] = /^([a-z][a-z\d+.-]*:)?([^?#]*)(\?)?[^#]*(#)?/i.exec(text.trim()) ?? [];
  const hasHost = isSpecial(protocol) || path.startsWith('//') || (!scheme && base?.hostname !== undefined);
  return {
    protocol,
    username,
    password,
    hostname: hasHost ? hostname : undefined,
    port,
    pathname,
    query: search || query || (!scheme && !path && base?.query) || '',
    fragment: hash || fragment || '',
  };
}

/** @param {UrlRecord} record */
const hostOf = ({ hostname = '', port }) => hostname + (port && `:${port}`);

/** @param {UrlRecord} record */
function format(record) {
  const { protocol, username, password, hostname, pathname, query, fragment } = record;
  const user = username + (password && `:${password}`);
  const authority = hostname === undefined ? '' : `//${user && `${user}@`}${hostOf(record)}`;
  return protocol + authority + pathname + query + fragment;
}

module.exports = { format, hostOf, isSpecial, parse };
