// How a failure counts, and what the page looked like.
'use strict';
const { setTimeout: sleep } = require('node:timers/promises');
const { stripVTControlCharacters } = require('node:util');

/** @typedef {{ outcome: string, error: string }} Failed */

/** As `Exchange::SCREENSHOT_BYTES_MAX`. */
const SCREENSHOT_CHARS_MAX = 48_000;
const SCREENSHOT_WIDTH = 800;
const SCREENSHOT_MS = 3_000;
const FRAME_MS = 20;
/** The report needs one of each kind, but those of retried steps do not reach it. */
const SCREENSHOTS_ALIKE = 3;
const KINDS_MAX = 32;

/** @type {[RegExp, string][]} */
const OUTCOMES = [
  [/net::ERR_(SOCKS|PROXY)_/, 'connect'],
  [/net::ERR_(CERT|SSL|BAD_SSL)_/, 'tls'],
  [/net::ERR_(CONNECTION_|EMPTY_RESPONSE|SOCKET_NOT)/, 'reset'],
  [/net::ERR_/, 'protocol'],
];

/**
 * @param {any} thrown
 * @returns {Failed}
 */
function describe(thrown) {
  const [first, ...log] = stripVTControlCharacters(String(thrown?.message ?? thrown)).split('\n');
  const awaited = log.find((line) => /^\s*- (waiting for|navigating to)/.test(line))?.replace(/^\s*- /, '');
  if (thrown?.name === 'TimeoutError') return { outcome: 'timeout', error: awaited ? `${first} It was ${awaited}` : first };
  return { outcome: thrown?.outcome ?? OUTCOMES.find(([words]) => words.test(first))?.[1] ?? 'rejected', error: first };
}

/**
 * @param {any} response
 * @returns {Failed | undefined}
 */
function badStatus(response) {
  const status = response.status();
  if (status < 400) return undefined;
  return { outcome: status < 500 ? 'http_4xx' : 'http_5xx', error: `status ${status} of ${response.url()}` };
}

/**
 * For what a page that hangs, navigates, or is closed cannot give: then there is no result.
 * @template T
 * @param {number} ms
 * @param {Promise<T>} work
 * @returns {Promise<T | undefined>}
 */
const within = (ms, work) =>
  new Promise((resolve) => {
    const timer = setTimeout(resolve, ms, undefined);
    work.then(resolve, () => resolve(undefined)).finally(() => clearTimeout(timer));
  });

/**
 * Playwright's own screenshot cannot be scaled, and waits for fonts, which a failing server may never send.
 * @param {any} page
 * @param {boolean} stops Whether its loading is given up: a page that waits for its next document cannot be captured.
 * @returns {Promise<string | undefined>}
 */
async function capture(page, stops) {
  const session = await page.context().newCDPSession(page);
  try {
    if (stops) await session.send('Page.stopLoading');
    const view = (await session.send('Page.getLayoutMetrics')).cssVisualViewport;
    const area = { x: view.pageX, y: view.pageY, width: view.clientWidth, height: view.clientHeight };
    for (const [width, quality] of [[SCREENSHOT_WIDTH, 60], [SCREENSHOT_WIDTH, 25], [SCREENSHOT_WIDTH / 2, 20]]) {
      const clip = { ...area, scale: Math.min(1, width / area.width) };
      const { data } = await session.send('Page.captureScreenshot', { format: 'jpeg', quality, clip });
      if (data.length <= SCREENSHOT_CHARS_MAX) return data;
    }
    return undefined;
  } finally {
    await session.detach();
  }
}

/**
 * Chromium refuses to capture a page between two documents, and until the new one has drawn its first frame.
 * @param {any} page
 * @param {boolean} stops
 * @returns {Promise<string | undefined>}
 */
async function captureWhenDrawn(page, stops) {
  const end = performance.now() + SCREENSHOT_MS;
  for (;;) {
    try {
      return await capture(page, stops);
    } catch (error) {
      if (page.isClosed() || performance.now() >= end) throw error;
    }
    await sleep(FRAME_MS);
  }
}

/** @type {Map<string, Map<string, number>>} Screenshots by outcome and action. */
const taken = new Map();

/**
 * A JPEG in base64, for the first failures of a kind.
 * @param {any} page
 * @param {Failed} failed
 * @param {string} action
 */
async function screenshot(page, { outcome, error }, action) {
  const kinds = taken.get(outcome) ?? new Map();
  const count = kinds.get(action) ?? 0;
  if (!page || count >= SCREENSHOTS_ALIKE || (count === 0 && kinds.size >= KINDS_MAX)) return undefined;
  taken.set(outcome, kinds.set(action, count + 1));
  return within(SCREENSHOT_MS, captureWhenDrawn(page, outcome === 'timeout' && /navigat/.test(error)));
}

module.exports = { describe, badStatus, within, screenshot };
