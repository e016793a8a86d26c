'use strict';

const decoded = (text) => {
  try {
    return decodeURIComponent(text.replace(/\+/g, ' '));
  } catch (error) {
    return text;
  }
};
const encoded = (text) => encodeURIComponent(text).replace(/%20/g, '+').replace(/[!'()~]/g, (c) => '%' + c.charCodeAt(0).toString(16).toUpperCase());
class URLSearchParams {
  constructor(init = '') {
    this.pairs = [];
    if (typeof init === 'string') {
      for (const part of init.replace(/^\?/, '').split('&')) {
        if (!part) continue;
        const at = part.indexOf('=');
        this.pairs.push(at < 0 ? [decoded(part), ''] : [decoded(part.slice(0, at)), decoded(part.slice(at + 1))]);
      }
    } else {
      const entries = typeof init[Symbol.iterator] === 'function' ? init : Object.entries(init);
      for (const [name, value] of entries) this.pairs.push([String(name), String(value)]);
    }
    Object.defineProperty(this, 'changed', { value: () => {}, writable: true });
  }
  append(name, value) { this.pairs.push([String(name), String(value)]); this.changed(); }
  delete(name) { this.pairs = this.pairs.filter(([known]) => known !== name); this.changed(); }
  get(name) { const found = this.pairs.find(([known]) => known === name); return found ? found[1] : null; }
  getAll(name) { return this.pairs.filter(([known]) => known === name).map(([, value]) => value); }
  has(name) { return this.pairs.some(([known]) => known === name); }
  set(name, value) {
    const at = this.pairs.findIndex(([known]) => known === name);
    if (at < 0) this.pairs.push([String(name), String(value)]);
    else this.pairs = this.pairs.filter(([known], index) => known !== name || index === at).map((pair) => (pair[0] === name ? [pair[0], String(value)] : pair));
    this.changed();
  }
  sort() { this.pairs.sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0)); this.changed(); }
  forEach(work) { for (const [name, value] of this.pairs) work(value, name, this); }
  keys() { return this.pairs.map(([name]) => name)[Symbol.iterator](); }
  values() { return this.pairs.map(([, value]) => value)[Symbol.iterator](); }
  entries() { return this.pairs.map((pair) => [...pair])[Symbol.iterator](); }
  [Symbol.iterator]() { return this.entries(); }
  toString() { return this.pairs.map(([name, value]) => `${encoded(name)}=${encoded(value)}`).join('&'); }
}
// Scripts assign the parts of a URL with or without their first character.
const after = (sign, part) => (String(part) === '' || String(part).startsWith(sign) ? part : sign + part);
class URL {
  constructor(text, base) {
    const parts = host.parseUrl(String(text), base === undefined ? undefined : String(base));
    if (!parts) throw new TypeError(`Invalid URL: ${text}`);
    [this.protocol, this.username, this.password, this.hostname, this.port, this.pathname, this.search, this.hash] = parts;
    const params = new URLSearchParams(this.search);
    params.changed = () => {
      const query = params.toString();
      this.search = query ? `?${query}` : '';
    };
    Object.defineProperty(this, 'searchParams', { value: params, enumerable: true });
  }
  get host() { return this.port ? `${this.hostname}:${this.port}` : this.hostname; }
  get origin() { return `${this.protocol}//${this.host}`; }
  get href() {
    const user = this.username ? `${this.username}${this.password ? `:${this.password}` : ''}@` : '';
    return `${this.protocol}//${user}${this.host}${after('/', this.pathname)}${after('?', this.search)}${after('#', this.hash)}`;
  }
  toString() { return this.href; }
  toJSON() { return this.href; }
}

module.exports = { URL, URLSearchParams };
