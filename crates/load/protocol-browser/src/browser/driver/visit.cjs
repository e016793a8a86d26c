// What one iteration of a VU has of the browser.
'use strict';
const { Events } = require('./events.cjs');
const { within } = require('./failure.cjs');
const { Meter } = require('./meter.cjs');

/** @typedef {{ browser: any, devices: any, vitals: string, port: number, insecure: boolean }} Means */

const ERROR_PAGE_MS = 2_000;

class Visit {
  /** @type {any[]} Those that are open. */
  contexts = [];
  /** @type {Map<number, any>} The objects that a script has, by number. */
  objects = new Map();
  events = new Events();
  /** @type {any} The page of steps. */
  page;
  /** @type {Promise<unknown>} The last step, which may go on after Hyperscale has given it up. */
  turn = Promise.resolve();
  #hasEnded = false;

  /** @param {Means} means */
  constructor(means) {
    this.means = means;
    this.meter = new Meter(means.vitals);
  }

  /** @param {object} [options] */
  async newContext(options) {
    const { browser, port, insecure } = this.means;
    const proxy = { server: `socks5://127.0.0.1:${port}`, bypass: '<-loopback>' };
    const context = await browser.newContext({ ignoreHTTPSErrors: insecure, ...options, proxy, acceptDownloads: false });
    if (this.#hasEnded) {
      await context.close();
      throw new Error('the iteration has ended');
    }
    this.contexts.push(context);
    context.on('close', () => (this.contexts = this.contexts.filter((open) => open !== context)));
    await this.meter.watch(context);
    return context;
  }

  async end() {
    this.#hasEnded = true;
    await Promise.all(this.contexts.map((context) => context.close()));
  }
}

/**
 * The worker's files and Chromium's own pages are not for tests.
 * @param {unknown} url
 * @param {string} base
 */
function webUrl(url, base) {
  const whole = URL.canParse(String(url), base) ? new URL(String(url), base) : undefined;
  if (whole && (['http:', 'https:', 'data:'].includes(whole.protocol) || whole.href === 'about:blank')) return whole.href;
  throw new Error(`cannot open \`${url}\`: use a URL that begins with http:// or https://`);
}

/**
 * Opens a URL. If that fails, it waits for Chromium's page of the error, which would interrupt the next navigation.
 * @param {any} target A page or a frame.
 * @param {unknown} url
 * @param {object} [options]
 */
async function navigate(target, url, options) {
  const page = target.page?.() ?? target;
  /** @type {(frame: any) => void} */
  let listener = () => {};
  const shown = new Promise((resolve) => (listener = (frame) => frame.url().startsWith('chrome-error:') && resolve(true)));
  page.on('framenavigated', listener);
  try {
    return await target.goto(webUrl(url, target.url()), options);
  } catch (error) {
    if (/net::ERR_(?!ABORTED)/.test(String(error))) await within(ERROR_PAGE_MS, shown);
    throw error;
  } finally {
    page.off('framenavigated', listener);
  }
}

module.exports = { Visit, navigate };
