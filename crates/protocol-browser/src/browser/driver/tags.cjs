// The tags that k6 gives to the samples of a page's request.
'use strict';

/** The names of Chromium, where they are not those of Playwright with a capital letter. */
const TYPES = new Map([['xhr', 'XHR'], ['eventsource', 'EventSource'], ['texttrack', 'TextTrack'], ['websocket', 'WebSocket']]);
const URLS_MAX = 10_000;

class RequestTags {
  /** @type {Map<string, any>} The last response for each URL, as Chromium describes it. */
  #responses = new Map();

  /**
   * Playwright does not tell the protocol of a response, or whether it is from a cache.
   * @param {any} page
   */
  async watch(page) {
    const session = await page.context().newCDPSession(page);
    /** @param {any} response */
    const keep = (response) => {
      if (this.#responses.size >= URLS_MAX) this.#responses.clear();
      if (response) this.#responses.set(response.url, response);
    };
    session.on('Network.responseReceived', (/** @type {any} */ { response }) => keep(response));
    session.on('Network.requestWillBeSent', (/** @type {any} */ { redirectResponse }) => keep(redirectResponse));
    await session.send('Network.enable', { maxTotalBufferSize: 0, maxResourceBufferSize: 0 });
  }

  /** @param {any} request */
  ofRequest(request) {
    const [url, type] = [request.url(), request.resourceType()];
    return { url, name: url, method: request.method(), resource_type: TYPES.get(type) ?? type[0].toUpperCase() + type.slice(1) };
  }

  /**
   * @param {any} request
   * @param {number} status 0 without a response.
   */
  ofResponse(request, status) {
    const known = status ? this.#responses.get(request.url().split('#')[0]) : undefined;
    return {
      ...this.ofRequest(request),
      status: String(status),
      proto: known?.protocol ?? '',
      from_cache: String(Boolean(known?.fromDiskCache)),
      from_prefetch_cache: String(Boolean(known?.fromPrefetchCache)),
      from_service_worker: String(Boolean(known?.fromServiceWorker)),
    };
  }
}

module.exports = { RequestTags };
