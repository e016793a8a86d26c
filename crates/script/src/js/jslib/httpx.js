'use strict';
const http = require('../k6/http/index.js');

class Request {
  constructor(method, url, body = null, params = {}) { Object.assign(this, { method, url, body, params }); }
}
class Httpx {
  constructor({ baseURL = '', headers = {}, tags = {}, timeout, ...defaults } = {}) {
    Object.assign(this, { baseURL, headers: { ...headers }, tags: { ...tags }, timeout, defaults });
  }
  setBaseUrl(url) { this.baseURL = url; }
  addHeader(name, value) { this.headers[name] = value; }
  addHeaders(headers) { Object.assign(this.headers, headers); }
  clearHeader(name) { delete this.headers[name]; }
  addTag(name, value) { this.tags[name] = value; }
  addTags(tags) { Object.assign(this.tags, tags); }
  clearTag(name) { delete this.tags[name]; }
  paramsOf(params) {
    const merged = { ...this.defaults, ...params, headers: { ...this.headers, ...(params && params.headers) }, tags: { ...this.tags, ...(params && params.tags) } };
    if (this.timeout !== undefined && merged.timeout === undefined) merged.timeout = this.timeout;
    return merged;
  }
  urlOf(url) { return typeof url !== 'string' || /^https?:/.test(url) ? url : this.baseURL + url; }
  request(method, url, body, params) { return http.request(method, this.urlOf(url), body, this.paramsOf(params)); }
  async asyncRequest(method, url, body, params) { return http.asyncRequest(method, this.urlOf(url), body, this.paramsOf(params)); }
  batch(requests, params = {}) {
    const all = requests.map(({ method, url, body, params: own = {} }) => {
      const merged = { ...params, ...own, headers: { ...params.headers, ...own.headers }, tags: { ...params.tags, ...own.tags } };
      return { method, url: this.urlOf(url), body, params: this.paramsOf(merged) };
    });
    return http.batch(all);
  }
}
const httpx = { Httpx, Request };
for (const name of ['Get', 'Head', 'Post', 'Put', 'Patch', 'Delete', 'Connect', 'Options', 'Trace']) {
  const method = name.toUpperCase();
  httpx[name] = class extends Request {
    constructor(url, body, params) { super(method, url, body, params); }
  };
  Object.assign(Httpx.prototype, {
    [name.toLowerCase()](url, body, params) { return this.request(method, url, body, params); },
    [`async${name}`](url, body, params) { return this.asyncRequest(method, url, body, params); },
  });
}

module.exports = httpx;
