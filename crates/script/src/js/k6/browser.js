// `k6/browser`.
'use strict';
const { ask, now, define, refuse } = require('./browser/link.js');
require('./browser/objects.js');

const browser = {
  /** @param {object} [options] */
  newContext: (options) => ask({}, 'newContext', [options]),
  /** @param {object} [options] */
  newPage: (options) => ask({}, 'newPage', [options]),
  context: () => now({}, 'context', []),
  async closeContext() {
    const context = browser.context();
    if (!context) throw new Error('closeContext() needs an open browser context');
    await context.close();
  },
  isConnected: () => Boolean(browser.version()),
  version: () => now({}, 'version', []),
  userAgent: () => now({}, 'userAgent', []),
};
define(browser, 'on close', refuse('browser'));
const chromium = {};
define(chromium, 'launch connect connectOverCDP', refuse('chromium'));

/** Only the browser's driver knows them. */
const devices = new Proxy({}, {
  get: (_, name) => (typeof name === 'string' && name !== 'then' && name !== 'toJSON' ? now({}, 'device', [name]) : undefined),
});

/** Milliseconds, and bytes per second. */
const networkProfiles = {
  'No Throttling': { latency: 0, download: -1, upload: -1 },
  'Slow 3G': { latency: 2_000, download: 50_000, upload: 50_000 },
  'Fast 3G': { latency: 562.5, download: 180_000, upload: 84_375 },
};

module.exports = { browser, chromium, devices, networkProfiles };
