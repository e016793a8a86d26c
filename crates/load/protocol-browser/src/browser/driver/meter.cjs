// Measures the requests and the Web Vitals of pages.
'use strict';
const { setTimeout: sleep } = require('node:timers/promises');
const { within } = require('./failure.cjs');
const { Requests, isBroken } = require('./requests.cjs');

/** @typedef {[metric: string, value: number, tags: Record<string, string>]} Sample Times are in seconds. */
/** @typedef {{ id: unknown, number: number, url: string, latest: Map<string, Sample>, told: Set<string>, isSettled: boolean }} Loaded */

const OF_LIBRARY = ['TTFB', 'FCP', 'LCP', 'CLS', 'INP'];
/** The library and k6 2 have dropped FID, but scripts still have thresholds on it. */
const VITALS = [...OF_LIBRARY, 'FID'];
/** These do not change after their first value. */
const EARLY = ['TTFB', 'FCP'];
/** Samples that wait for the next call. Only a page that floods its server has more. */
const SAMPLES_MAX = 20_000;
/** Time for a loaded page to be painted. */
const PAINT_MS = 1_000;
const IDLE = 'new Promise((go) => requestAnimationFrame(() => requestAnimationFrame(() => requestIdleCallback(go, { timeout: 100 }))))';

/** @param {string} library */
const reporter = (library) => `if (window === top && location.protocol.startsWith('http')) (() => {
  ${library}
  const [id, url] = [performance.timeOrigin, location.href];
  const tell = ({ name, value, rating }) => __hyperscaleVital({ id, url, name, value, rating });
  for (const name of ${JSON.stringify(OF_LIBRARY)}) webVitals['on' + name](tell, { reportAllChanges: true, durationThreshold: 16 });
  new PerformanceObserver((entries) => entries.getEntries().forEach(({ processingStart, startTime }) => {
    const value = processingStart - startTime;
    tell({ name: 'FID', value, rating: value > 300 ? 'poor' : value > 100 ? 'needs-improvement' : 'good' });
  })).observe({ type: 'first-input', buffered: true });
})();`;

let documents = 0;

class Meter {
  /** @type {Sample[]} */
  #samples = [];
  /** @type {Map<any, Loaded>} The document of each page. */
  #documents = new Map();
  #library;
  requests = new Requests((sample) => this.#add(sample));
  /** Scripts count the bytes of each request, and steps those of the connections. */
  isForScript = false;
  /** @type {any} The last response to a navigation. */
  navigation;
  /** @type {Map<number, [number, string, number]> | undefined} For steps: new values of vitals that can still change. */
  changes;

  /** @param {string} library The source of `web-vitals`. */
  constructor(library) {
    this.#library = library;
  }

  /** @param {any} context */
  async watch(context) {
    /** @type {WeakMap<object, number>} */
    const statuses = new WeakMap();
    context.on('response', (/** @type {any} */ response) => {
      statuses.set(response.request(), response.status());
      if (response.request().isNavigationRequest()) this.navigation = response;
    });
    /** @type {(request: any, hasFailed: boolean) => void} */
    const count = (request, hasFailed) => this.requests.count(request, { status: statuses.get(request) ?? 0, hasFailed, isForScript: this.isForScript });
    context.on('requestfinished', (/** @type {any} */ request) => count(request, false));
    context.on('requestfailed', (/** @type {any} */ request) => isBroken(request) && count(request, true));
    await context.exposeBinding('__hyperscaleVital', (/** @type {any} */ { page }, /** @type {any} */ vital) => this.#vital(page, vital));
    await context.addInitScript(reporter(this.#library));
  }

  /** @param {Sample} sample */
  #add(sample) {
    if (this.#samples.length < SAMPLES_MAX) this.#samples.push(sample);
  }

  /**
   * @param {any} page
   * @param {any} vital Any script of the page can send one.
   */
  #vital(page, { id, url, name, value, rating }) {
    if (!(this.isForScript ? VITALS : OF_LIBRARY).includes(name) || !Number.isFinite(value) || value < 0) return;
    let loaded = this.#documents.get(page);
    if (!loaded || loaded.id !== id) {
      if (loaded) this.#tell(loaded, VITALS);
      loaded = { id, number: ++documents, url: String(url), latest: new Map(), told: new Set(), isSettled: false };
      this.#documents.set(page, loaded);
    }
    const tags = { url: loaded.url, name: loaded.url, rating: String(rating) };
    const [metric, amount] = [`browser_web_vital_${name.toLowerCase()}`, name === 'CLS' ? value : value / 1e3];
    loaded.latest.set(name, [metric, amount, tags]);
    if (!this.changes || EARLY.includes(name)) return;
    const number = loaded.number * VITALS.length + VITALS.indexOf(name);
    loaded.told.add(name);
    if (this.changes.size < SAMPLES_MAX) this.changes.set(number, [number, metric, amount]);
  }

  /**
   * @param {Loaded} loaded
   * @param {string[]} names
   */
  #tell({ latest, told }, names) {
    for (const name of names) {
      const sample = latest.get(name);
      if (!sample || told.has(name)) continue;
      told.add(name);
      this.#add(sample);
    }
  }

  /**
   * Waits for the vitals of what a page shows, which come a few frames after its `load` event.
   * @param {any} page
   */
  async settle(page) {
    if (!page.url().startsWith('http')) return;
    const end = performance.now() + PAINT_MS;
    const isKnown = () => {
      const loaded = this.#documents.get(page);
      return loaded && (loaded.isSettled || (loaded.latest.has('LCP') && loaded.latest.has('CLS')));
    };
    await within(PAINT_MS, page.evaluate(IDLE));
    await within(PAINT_MS, this.requests.settled());
    while (!isKnown() && !page.isClosed() && performance.now() < end) await sleep(20);
    const loaded = this.#documents.get(page);
    if (loaded) loaded.isSettled = true;
  }

  takeChanges() {
    const all = [...(this.changes?.values() ?? [])];
    this.changes?.clear();
    return all;
  }

  /** What is new. Each vital of a document comes once, when it can no longer change. */
  take() {
    for (const [page, loaded] of this.#documents) {
      this.#tell(loaded, page.isClosed() ? VITALS : EARLY);
      if (page.isClosed()) this.#documents.delete(page);
    }
    return this.#samples.splice(0);
  }
}

module.exports = { Meter };
