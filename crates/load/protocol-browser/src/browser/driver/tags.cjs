// The tags that k6 gives to the samples of a page's request.
'use strict';
const { within } = require('./failure.cjs');

/** @typedef {Record<string, string>} Tags */

/** The names of Chromium, where they are not those of Playwright with a capital letter. */
const TYPES = new Map([['xhr', 'XHR'], ['eventsource', 'EventSource'], ['texttrack', 'TextTrack'], ['websocket', 'WebSocket']]);
const URLS_MAX = 10_000;
/** Time for our session to learn of a response that Playwright already has. It never does for a pop-up. */
const BEHIND_MS = 500;

/** @type {(url: string, method: string, type: string) => Tags} */
const ofRequest = (url, method, type) => ({ url, name: url, method, resource_type: TYPES.get(type) ?? type[0].toUpperCase() + type.slice(1) });

/**
 * @param {Tags} request
 * @param {number} status 0 without a response.
 * @param {any} [response] As Chromium describes it.
 * @returns {Tags}
 */
const ofResponse = (request, status, response) => ({
  ...request,
  status: String(status),
  proto: response?.protocol ?? '',
  from_cache: String(Boolean(response?.fromDiskCache)),
  from_prefetch_cache: String(Boolean(response?.fromPrefetchCache)),
  from_service_worker: String(Boolean(response?.fromServiceWorker)),
});

/** Playwright does not tell the protocol of a response, or whether it is from a cache. */
class Responses {
  /** @type {Map<string, { response?: any, arrived: Promise<unknown>, resolve: (value?: unknown) => void }>} The last one for each URL. */
  #byUrl = new Map();

  /** @param {any} session */
  watch(session) {
    /** @param {any} response */
    const keep = (response) => response && Object.assign(this.#entry(response.url), { response }).resolve();
    session.on('Network.responseReceived', (/** @type {any} */ { response }) => keep(response));
    session.on('Network.requestWillBeSent', (/** @type {any} */ { redirectResponse }) => keep(redirectResponse));
  }

  /** @param {string} url */
  #entry(url) {
    if (this.#byUrl.size >= URLS_MAX) this.#byUrl.clear();
    let entry = this.#byUrl.get(url);
    if (!entry) {
      /** @type {(value?: unknown) => void} */
      let resolve = () => {};
      const arrived = new Promise((go) => (resolve = go));
      this.#byUrl.set(url, (entry = { arrived, resolve }));
    }
    return entry;
  }

  /** @param {string} url */
  async of(url) {
    const entry = this.#entry(url.split('#')[0]);
    if (!entry.response) await within(BEHIND_MS, entry.arrived);
    return entry.response;
  }
}

module.exports = { Responses, ofRequest, ofResponse };
