// URL references as in RFC 3986. Like k6, and unlike browsers, this keeps the host, the port, and the query as written.
'use strict';
const { encode } = require('../../percent.js');

/**
 * The path and the fragment are percent-encoded.
 * @typedef {object} Reference
 * @property {string} scheme
 * @property {string | undefined} user User name and password.
 * @property {string} host With the port.
 * @property {string} path
 * @property {boolean} isOpaque As in `mailto:ann@example.com`.
 * @property {string | undefined} query
 * @property {string} fragment
 */

const PARTS = /^(?:([a-z][a-z0-9+.-]*):)?(?:\/\/(?:([^/?#]*)@)?([^/?#]*))?([^?#]*)(?:\?([^#]*))?(?:#([^]*))?$/i;
const HOST = /^(?:\[[^\]]*\]|[^ \\^`{|}:]*)(?::\d*)?$/;
const BROKEN_ESCAPE = /%(?![0-9a-f]{2})/i;
const UNSAFE_IN_PATH = /[^\w.~$&+,/:;=@%-]/gu;
const UNSAFE_IN_FRAGMENT = /[^\w.~$&+,/:;=@%?!()*-]/gu;

/**
 * A part stays as written unless it has a character that no URL may have.
 * @param {string} part
 * @param {RegExp} unsafe
 */
const encoded = (part, unsafe) => (/[^\w.~$&+,/:;=@%?!()*'[\]-]/.test(part) ? encode(part, unsafe) : part);

/**
 * @param {string} text
 * @returns {Reference | undefined}
 */
function parse(text) {
  const [, scheme = '', user, host = '', path, query, fragment = ''] = PARTS.exec(text) ?? [];
  const isOpaque = scheme !== '' && path !== '' && path[0] !== '/';
  const hasControls = /[^ -~\x80-\uffff]/.test(text.split('#')[0]);
  if (hasControls || !HOST.test(host) || BROKEN_ESCAPE.test(fragment)) return undefined;
  if (!isOpaque && (BROKEN_ESCAPE.test(path) || /^[^/]*:/.test(path))) return undefined;
  return {
    scheme: scheme.toLowerCase(),
    user,
    host,
    path: isOpaque ? path : encoded(path, UNSAFE_IN_PATH),
    isOpaque,
    query,
    fragment: encoded(fragment, UNSAFE_IN_FRAGMENT),
  };
}

/** @param {string} path */
function withoutDots(path) {
  if (path === '') return path;
  const segments = path.replace(/^\//, '').split('/');
  const kept = [];
  for (const segment of segments) {
    if (segment === '..') kept.pop();
    else if (segment !== '.') kept.push(segment);
  }
  if (/^\.\.?$/.test(segments[segments.length - 1])) kept.push('');
  return `/${kept.join('/')}`;
}

/**
 * Returns nothing if one of both is invalid.
 * @param {string} baseText
 * @param {string} text
 * @returns {Reference | undefined}
 */
function resolve(baseText, text) {
  const [base, own] = [parse(baseText), parse(text)];
  if (!base || !own) return undefined;
  if (own.isOpaque) return own;
  if (own.scheme || own.host) return { ...own, scheme: own.scheme || base.scheme, path: withoutDots(own.path) };
  if (own.path === '') {
    const fragment = own.fragment || (own.query === undefined ? base.fragment : '');
    return { ...base, path: withoutDots(base.path), query: own.query ?? base.query, fragment };
  }
  const folder = own.path[0] === '/' ? '' : base.path.slice(0, base.path.lastIndexOf('/') + 1);
  return { ...base, path: withoutDots(folder + own.path), query: own.query, fragment: own.fragment };
}

/** @param {Reference} reference */
function format({ scheme, user, host, path, isOpaque, query, fragment }) {
  const hasAuthority = !isOpaque && (host !== '' || (scheme !== '' && path !== ''));
  const authority = hasAuthority ? `//${user === undefined ? '' : `${user}@`}${host}` : '';
  const rest = (query === undefined ? '' : `?${query}`) + (fragment && `#${fragment}`);
  return (scheme && `${scheme}:`) + authority + path + rest;
}

module.exports = { format, resolve };
