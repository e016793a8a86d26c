// The samples of the requests that pages send.
'use strict';
const { Responses, ofRequest, ofResponse } = require('./tags.cjs');

/** @typedef {import('./meter.cjs').Sample} Sample */

/** A request that a page drops after this time may have met a server that hangs. */
const UNANSWERED_MS = 1_000;
/** These stay open on purpose. */
const STREAMS = ['eventsource', 'media', 'websocket'];

/** @type {(headers: Record<string, string>) => number} */
const bytesOf = (headers) => Object.entries(headers).reduce((sum, [name, value]) => sum + name.length + value.length + 4, 0);

/**
 * Whether a request failed, and was not just dropped by a page that went on.
 * @param {any} request
 */
const isBroken = (request) => request.failure()?.errorText !== 'net::ERR_ABORTED';

class Requests {
  #add;
  #responses = new Responses();
  /** @type {Set<Promise<unknown>>} */
  #pending = new Set();
  /** @type {Map<any, { page: any, start: number }>} */
  #open = new Map();
  /** @type {Set<string>} The origins of requests that were dropped after a long wait. */
  #unanswered = new Set();

  /** @param {(sample: Sample) => void} add */
  constructor(add) {
    this.#add = add;
  }

  /**
   * Follows a script's page, for what Playwright does not tell.
   * @param {any} page
   */
  async watch(page) {
    const session = await page.context().newCDPSession(page);
    this.#responses.watch(session);
    /** @type {Map<string, any>} */
    const icons = new Map();
    session.on('Network.requestWillBeSent', (/** @type {any} */ sent) => {
      if (sent.request.url.endsWith('/favicon.ico') || icons.has(sent.requestId)) icons.set(sent.requestId, sent);
    });
    session.on('Network.responseReceived', (/** @type {any} */ { requestId, response }) => Object.assign(icons.get(requestId) ?? {}, { response }));
    for (const name of ['Network.loadingFinished', 'Network.loadingFailed']) {
      session.on(name, (/** @type {any} */ end) => {
        const icon = icons.get(end.requestId);
        icons.delete(end.requestId);
        if (icon?.response) this.#countIcon(icon, end);
      });
    }
    page.on('request', (/** @type {any} */ request) => {
      if (request.url().startsWith('http') && !STREAMS.includes(request.resourceType())) this.#open.set(request, { page, start: performance.now() });
    });
    page.on('requestfinished', (/** @type {any} */ request) => this.#open.delete(request));
    page.on('requestfailed', (/** @type {any} */ request) => (isBroken(request) ? this.#open.delete(request) : this.#drop(request)));
    // Chromium does not tell of all requests that end with their document.
    page.on('response', (/** @type {any} */ response) => {
      const request = response.request();
      if (request.isNavigationRequest() && request.frame() === page.mainFrame()) this.#dropAll(page, request);
    });
    page.on('close', () => this.#dropAll(page));
    await session.send('Network.enable', { maxTotalBufferSize: 0, maxResourceBufferSize: 0 });
  }

  /** @param {any} request */
  #drop(request) {
    const start = this.#open.get(request)?.start ?? Infinity;
    this.#open.delete(request);
    if (performance.now() - start >= UNANSWERED_MS) this.#unanswered.add(new URL(request.url()).origin);
  }

  /** @type {(page: any, except?: any) => void} */
  #dropAll(page, except) {
    for (const [request, open] of this.#open) if (open.page === page && request !== except) this.#drop(request);
  }

  takeWarnings() {
    const origins = [...this.#unanswered];
    this.#unanswered.clear();
    return origins.map((origin) => `a page dropped requests to ${origin} that had been open for a second or more; as in k6, no metric counts them`);
  }

  /** @type {(icon: any, end: any) => void} Playwright hides requests for favicons, and k6 counts them. */
  #countIcon({ request, response, type, timestamp }, end) {
    const sent = ofRequest(request.url, request.method, type);
    const tags = ofResponse(sent, response.status, response);
    this.#add(['browser_http_req_duration', end.timestamp - timestamp, tags]);
    this.#add(['browser_http_req_failed', Number(response.status >= 400), tags]);
    this.#add(['browser_data_sent', bytesOf(request.headers), sent]);
    this.#add(['browser_data_received', end.encodedDataLength ?? response.encodedDataLength, tags]);
  }

  /**
   * @param {any} request
   * @param {{ status: number, hasFailed: boolean, isForScript: boolean }} end The status is 0 without a response.
   */
  count(request, { status, hasFailed, isForScript }) {
    if (!request.url().startsWith('http')) return;
    const sent = ofRequest(request.url(), request.method(), request.resourceType());
    /** @param {any} [response] */
    const add = (response) => {
      const [tags, { requestStart, responseEnd }] = [ofResponse(sent, status, response), request.timing()];
      if (status && responseEnd >= 0) this.#add(['browser_http_req_duration', Math.max(0, responseEnd - Math.max(0, requestStart)) / 1e3, tags]);
      this.#add(['browser_http_req_failed', Number(hasFailed || status >= 400), tags]);
      return tags;
    };
    if (!isForScript) return void add();
    const measure = async () => {
      // There are none without a response, or after the page has closed.
      const asked = request.sizes().catch(() => undefined);
      const response = status ? await this.#responses.of(request.url()) : undefined;
      const [tags, sizes] = [add(response), await asked];
      const known = bytesOf(request.headers()) + (request.postDataBuffer()?.length ?? 0);
      this.#add(['browser_data_sent', sizes ? sizes.requestHeadersSize + sizes.requestBodySize : known, sent]);
      // Playwright takes the size of a truncated body from its header.
      const received = sizes && !hasFailed ? sizes.responseHeadersSize + Math.max(0, sizes.responseBodySize) : response?.encodedDataLength;
      if (received) this.#add(['browser_data_received', received, tags]);
    };
    const measuring = measure().finally(() => this.#pending.delete(measuring));
    this.#pending.add(measuring);
  }

  /** Waits for the samples of the requests that have ended. */
  settled() {
    return Promise.all(this.#pending);
  }
}

module.exports = { Requests, isBroken };
