// `page.on()` and `page.route()`. The driver keeps events until the VU asks for them.
'use strict';
const { my } = require('../../vu.js');
const { atEnd, nextId } = require('../../loop.js');
const { placeOf, ask, now } = require('./link.js');

const EVENTS = ['console', 'metric', 'request', 'response', 'requestfinished', 'requestfailed'];

/**
 * The handlers of the VU's iteration.
 * @typedef {object} Listening
 * @property {Map<number, (value: any) => unknown>} handlers By the numbers that the driver has.
 * @property {((tags: Record<string, string>) => void)[]} taggers
 * @property {() => void} poll Asks for events while the script waits for anything else.
 * @property {(events: [number, any][]) => void} dispatch
 */

/** @returns {Listening} */
function listening() {
  const vu = my();
  if (vu.browser) return vu.browser;
  /** @type {Listening['handlers']} */
  const handlers = new Map();
  let isPolling = false;
  const waitsForMore = () => Boolean(vu.loop && vu.loop.timers.length + vu.loop.operations.size + vu.loop.connections.size);
  async function poll() {
    if (isPolling || handlers.size === 0) return;
    isPolling = true;
    try {
      do await ask({}, 'events', []);
      while (waitsForMore());
    } finally {
      isPolling = false;
    }
  }
  /** @type {Listening['dispatch']} As in k6, a handler that throws ends the iteration. */
  const dispatch = (events) => events.forEach(([id, value]) => void Promise.resolve(value).then(handlers.get(id)));
  atEnd(nextId(), () => (vu.browser = undefined));
  return (vu.browser = { handlers, taggers: [], poll: () => void poll(), dispatch });
}

/** @param {unknown} handler */
function register(handler) {
  if (typeof handler !== 'function') throw new TypeError('the handler must be a function');
  const id = nextId();
  listening().handlers.set(id, /** @type {(value: any) => unknown} */ (handler));
  return id;
}

/**
 * What the handler of `metric` gets for a sample.
 * @param {Record<string, string>} tags
 */
function metricEvent(tags) {
  const { url, method = 'GET' } = tags;
  /** @param {{ url: RegExp, method?: string }} match */
  const fits = (match) => url.search(match.url) >= 0 && (!match.method || match.method.trim().toUpperCase() === method);
  return {
    /** @param {{ name: string, matches: { url: RegExp, method?: string }[] }} rule */
    tag({ name, matches }) {
      if (!name?.trim()) throw new Error('tag() needs a name');
      if (matches.some(fits)) tags.url = tags.name = name.trim();
    },
  };
}

/** @type {(page: any, event: string, handler: (value: any) => unknown) => void} */
function on(page, event, handler) {
  if (!EVENTS.includes(event)) throw new Error(`page.on() has no event "${event}": use ${EVENTS.join(', ')}`);
  if (event === 'metric') return void listening().taggers.push((tags) => handler(metricEvent(tags)));
  /** @param {any} message */
  const logged = ({ type, text, args }) => handler({ type: () => type, text: () => text, args: () => args, page: () => page });
  now(placeOf(page), 'on', [event, register(event === 'console' ? logged : handler)]);
}

/** @type {(page: any, url: unknown, handler: unknown) => Promise<void>} */
const route = async (page, url, handler) => ask(placeOf(page), 'route', [url, register(handler)]);

module.exports = { on, route };
