// Elements that link to other pages.
'use strict';
const { decode } = require('../../../percent.js');
const { resolve } = require('../reference.js');
const { content, crossOrigin, referrerPolicy, texts, url } = require('./readers.js');
const { dom } = host;

/** @typedef {import('../element.js').Reader} Reader */
/** @typedef {import('../reference.js').Reference} Reference */

/** @type {Record<string, string>} */
const DEFAULT_PORTS = { http: '80', https: '443', ftp: '21' };
/** @type {Reference} */
const NO_TARGET = { scheme: '', user: undefined, host: '', path: '', isOpaque: false, query: undefined, fragment: '' };

const href = url('href');

/**
 * @param {(target: Reference, ...node: Parameters<Reader>) => unknown} pick
 * @returns {Reader}
 */
const part = (pick) => (page, id) => {
  const value = dom.attribute(page.doc, id, 'href');
  return pick((value !== undefined && resolve(page.url, value)) || NO_TARGET, page, id);
};

/** @param {Reference} target */
function address(target) {
  const [, name = target.host, port = ''] = /^\[?(.*?)\]?:(\d*)$/.exec(target.host) ?? [];
  return { name, port };
}

/** @type {Reader} */
function relList({ doc }, id) {
  const value = dom.attribute(doc, id, 'rel');
  return value ? value.split(' ') : [];
}

/** @type {Record<string, Reader>} */
const anchor = {
  ...texts('accessKey download hrefLang rel target type'),
  href,
  toString: href,
  referrerPolicy,
  relList,
  text: content,
  protocol: part(({ scheme }) => scheme || ':'),
  username: part(({ user = '' }) => decode(user.split(':')[0])),
  password: part(({ user = '' }) => decode(user.split(':').slice(1).join(':'))),
  host: part((target) => (address(target).port === DEFAULT_PORTS[target.scheme] ? address(target).name : target.host)),
  hostname: part((target) => address(target).name),
  port: part((target) => address(target).port),
  pathname: part(({ path, isOpaque }) => (isOpaque ? '' : decode(path))),
  search: part(({ query }) => (query ? `?${query}` : '')),
  hash: part(({ fragment }) => fragment && `#${decode(fragment)}`),
  origin: part(({ scheme, host }, page, id) => (scheme === 'file' ? href(page, id) : scheme && `${scheme}://${host}`)),
};

/** @type {Record<string, Record<string, Reader>>} */
module.exports = {
  a: anchor,
  area: anchor,
  base: { ...texts('target'), href: (page, id) => href(page, id) || page.url },
  link: { ...texts('hreflang media rel target type'), crossOrigin, href, referrerPolicy, relList },
};
