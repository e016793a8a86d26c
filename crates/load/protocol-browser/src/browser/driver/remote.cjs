// Calls of `k6/browser`, on the objects of Playwright. Scripts come from the users of a cluster, so only what is
// listed here is passed on: nothing that reads or writes a file, avoids the proxy, or runs their code in Node.js.
'use strict';
const { badStatus, describe, screenshot } = require('./failure.cjs');
const { navigate } = require('./visit.cjs');

/** @typedef {import('./visit.cjs').Visit} Visit */
/** @typedef {{ object?: number, path: [name: string, values: unknown[]][] }} Place Without an object: the browser. */

/** @param {string} text */
const words = (text) => new Set(text.split(/\s+/));

const DEVICES = words('keyboard mouse touchscreen');
const LOCATORS = words(`locator frameLocator contentFrame filter first last nth and or getByRole getByText getByLabel
  getByPlaceholder getByAltText getByTitle getByTestId`);
/** Their first argument is code for the page. */
const WITH_CODE = words('evaluate evaluateHandle evaluateAll waitForFunction addInitScript');
/** Their objects are data. */
const WITH_DATA = words(`evaluate evaluateHandle evaluateAll waitForFunction dispatchEvent setExtraHTTPHeaders addCookies
  selectOption`);
/** k6 turns their numbers into text. */
const WITH_TEXT = words('fill type press pressSequentially insertText');
const NAVIGATIONS = words('goto reload goBack goForward waitForNavigation');
const METHODS = new Set([...WITH_CODE, ...WITH_DATA, ...NAVIGATIONS, ...words(`$ $$ allHeaders allInnerTexts
  allTextContents blur body boundingBox bringToFront check childFrames clear clearCookies clearPermissions click close
  content contentFrame context cookies count dblclick dispose down dragTo emulateMedia failure fill focus frame frames
  getAttribute getProperty grantPermissions headerValue headerValues headers headersArray hover innerHTML innerText
  inputValue insertText isChecked isClosed isDetached isDisabled isEditable isEnabled isHidden isNavigationRequest
  isVisible json jsonValue mainFrame method move name newPage ok opener ownerFrame page pages parentFrame postData postDataBuffer press
  pressSequentially request resourceType response screenshot scrollIntoViewIfNeeded securityDetails selectText serverAddr
  setChecked setContent setDefaultNavigationTimeout setDefaultTimeout setGeolocation setInputFiles setOffline
  setViewportSize status statusText tap text textContent timing title type uncheck unroute unrouteAll up url viewportSize waitFor
  waitForElementState waitForEvent waitForLoadState waitForRequest waitForResponse waitForSelector waitForURL wheel`)]);
const OPTIONS = words(`accuracy button bypassCSP checked clickCount clip colorScheme content delay deviceScaleFactor
  disabled exact expanded extraHTTPHeaders force fullPage geolocation has hasNot hasNotText hasText hasTouch height
  httpCredentials ignoreHTTPSErrors includeHidden isMobile javaScriptEnabled latitude level locale longitude media
  modifiers name noWaitAfter offline omitBackground origin permissions position pressed quality reducedMotion referer
  screen selected state steps strict timeout timezoneId trial type url userAgent viewport visible waitUntil width`);
const KINDS = words('BrowserContext Page Frame ElementHandle JSHandle Request Response Route');
/** Marks what JSON does not have. */
const TAG = '__hyperscale';
const OBJECTS_MAX = 100_000;

let lastNumber = 0;
/** @type {WeakMap<object, number>} */
const numbers = new WeakMap();
/** @type {WeakMap<object, Promise<any>>} Throttling lasts as long as its session. */
const sessions = new WeakMap();

/** @param {any} value */
const isPlain = (value) => typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
/** @type {(object: object, change: (value: any) => unknown) => object} */
const mapped = (object, change) => Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]));

/** @type {(visit: Visit, value: any) => any} */
function decode(visit, value) {
  if (Array.isArray(value)) return value.map((item) => decode(visit, item));
  if (!isPlain(value)) return value;
  switch (value[TAG]) {
    case undefined: return mapped(value, (item) => decode(visit, item));
    case 'undefined': return undefined;
    case 'bytes': return value.text;
    case 'regexp': return new RegExp(value.source, value.flags);
    case 'place': return find(visit, value);
    default: throw new Error('a function is only supported as code for the page');
  }
}

/** @type {(visit: Visit, value: any) => unknown} */
function encode(visit, value) {
  if (typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value))) return { [TAG]: 'number', text: String(value) };
  if (typeof value !== 'object' || value === null || value instanceof Date) return value;
  if (Array.isArray(value)) return value.map((item) => encode(visit, item));
  if (Buffer.isBuffer(value)) return { [TAG]: 'bytes', text: value.toString('base64') };
  if (isPlain(value)) return mapped(value, (item) => encode(visit, item));
  if (!KINDS.has(value._type)) throw new Error(`a result of the type ${value.constructor.name} is not supported`);
  if (visit.objects.size >= OBJECTS_MAX) throw new Error(`an iteration can have ${OBJECTS_MAX} objects of the browser`);
  const object = numbers.get(value) ?? ++lastNumber;
  numbers.set(value, object);
  visit.objects.set(object, value);
  return { [TAG]: value._type, object };
}

/** @type {(visit: Visit, name: string, values: any[]) => any[]} */
function checked(visit, name, values) {
  return values.map((given, at) => {
    // Playwright sends the text of a function to the page, and never calls it.
    if (at === 0 && WITH_CODE.has(name) && given?.[TAG] === 'function') return Object.assign(() => {}, { toString: () => String(given.source) });
    if (WITH_TEXT.has(name) && ['number', 'boolean'].includes(typeof given)) return String(given);
    const value = decode(visit, given);
    const unknown = isPlain(value) && !WITH_DATA.has(name) && Object.keys(value).find((key) => !OPTIONS.has(key));
    if (unknown) throw new Error(`the option \`${unknown}\` of ${name}() is not supported`);
    return value;
  });
}

/** @type {(visit: Visit, place: Place) => any} */
function find(visit, { object = 0, path }) {
  let found = visit.objects.get(object);
  if (!found) throw new Error('the browser of this object has ended');
  for (const [name, values] of path) {
    if (!DEVICES.has(name) && !LOCATORS.has(name)) throw new Error(`${name}() is not supported`);
    found = DEVICES.has(name) ? found[name] : found[name](...checked(visit, name, values));
  }
  return found;
}

/** @type {(page: any, command: string, values: object) => Promise<void>} */
async function emulate(page, command, values) {
  if (!sessions.has(page)) sessions.set(page, page.context().newCDPSession(page));
  const session = await sessions.get(page);
  if (command.startsWith('Network')) await session.send('Network.enable');
  await session.send(command, values);
}

/**
 * As in k6, pages do not learn that the browser is headless.
 * @param {Visit} visit
 */
function userAgent(visit) {
  const version = `${visit.means.browser.version().split('.')[0]}.0.0.0`;
  return `Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/${version} Safari/537.36`;
}

/** @type {(visit: Visit, options?: { userAgent?: string, locale?: string }) => Promise<any>} With the defaults of k6. */
function newContext(visit, options) {
  visit.meter.isForScript = true;
  return visit.newContext({ ...options, locale: options?.locale ?? 'en-US', userAgent: options?.userAgent ?? userAgent(visit) });
}

/** @type {(context: any, visit: Visit) => Promise<any>} */
async function newPage(context, visit) {
  const page = await context.newPage();
  await visit.meter.requests.watch(page);
  return page;
}

/**
 * The options of a route's method. Bytes stay bytes.
 * @type {(visit: Visit, given: any, known: string[]) => any}
 */
function ofRoute(visit, given, known) {
  const options = decode(visit, given) ?? {};
  const unknown = Object.keys(options).find((key) => !known.includes(key));
  if (unknown) throw new Error(`the option \`${unknown}\` of a route is not supported`);
  for (const key of ['body', 'postData']) if (given?.[key]?.[TAG] === 'bytes') options[key] = Buffer.from(options[key], 'base64');
  return options;
}

/** Runs in the page. */
const VISIBLE_SHARE = 'new Promise((go) => new IntersectionObserver(([it], self) => (self.disconnect(), go(it.intersectionRatio))).observe(element))';

/** @type {Record<string, (visit: Visit, values: any[]) => unknown>} */
const OF_BROWSER = {
  newContext: (visit, [options]) => newContext(visit, options),
  newPage: async (visit, [options]) => newPage(await newContext(visit, options), visit),
  events: (visit) => visit.events.wait(),
  context: (visit) => visit.contexts.at(-1) ?? null,
  version: (visit) => visit.means.browser.version(),
  userAgent,
  device: (visit, [name]) => Object.hasOwn(visit.means.devices, name) ? { ...visit.means.devices[name], defaultBrowserType: undefined } : undefined,
};

/** @type {Record<string, (target: any, values: any[], visit: Visit) => unknown>} Those that Playwright lacks, or that could name a file. */
const SPECIAL = {
  newPage: (context, _, visit) => newPage(context, visit),
  on: (page, [name, handler], visit) => visit.events.listen(page, name, handler),
  async route(page, [url, handler], visit) {
    await page.route(decode(visit, url), (/** @type {any} */ route) => visit.events.add(handler, route));
  },
  abort: (route, [reason], visit) => route.abort(decode(visit, reason)),
  continue: (route, [options], visit) => route.continue(ofRoute(visit, options, ['url', 'method', 'headers', 'postData'])),
  fulfill: (route, [options], visit) => route.fulfill(ofRoute(visit, options, ['status', 'headers', 'contentType', 'body'])),
  async isInViewport(locator, [options], visit) {
    const { ratio = 0, timeout } = decode(visit, options) ?? {};
    const code = Object.assign(() => {}, { toString: () => `(element) => ${VISIBLE_SHARE}` });
    const share = await locator.evaluate(code, undefined, { timeout });
    return share > 0 && share >= ratio;
  },
  throttleCPU: (page, [{ rate }]) => emulate(page, 'Emulation.setCPUThrottlingRate', { rate }),
  throttleNetwork: (page, [{ latency = 0, download = -1, upload = -1 }]) =>
    emulate(page, 'Network.emulateNetworkConditions', { offline: false, latency, downloadThroughput: download, uploadThroughput: upload }),
  goto: (page, [url, ...rest], visit) => navigate(page, url, checked(visit, 'goto', rest)[0]),
  setInputFiles(target, values, visit) {
    const selector = ['Page', 'Frame'].includes(target._type) ? [String(values.shift())] : [];
    const files = [decode(visit, values.shift())].flat().map(({ name, mimeType, buffer }) => {
      if (typeof buffer !== 'string') throw new Error('setInputFiles() takes { name, mimeType, buffer }, not paths');
      return { name, mimeType, buffer: Buffer.from(buffer, 'base64') };
    });
    return target.setInputFiles(...selector, files, ...checked(visit, 'setInputFiles', values));
  },
};

/** @type {(visit: Visit, target: any, name: string, values: any[]) => any} */
function invoke(visit, target, name, values) {
  if (!target && Object.hasOwn(OF_BROWSER, name)) return OF_BROWSER[name](visit, checked(visit, name, values));
  if (target && Object.hasOwn(SPECIAL, name)) return SPECIAL[name](target, values, visit);
  if (!METHODS.has(name) || typeof target?.[name] !== 'function') throw new Error(`${name}() is not supported`);
  return target[name](...checked(visit, name, values));
}

/**
 * @param {Visit} visit
 * @param {Place & { name: string, values: any[], title?: string }} operation With a title, it counts as a request.
 */
async function operate(visit, { name, values, title, ...place }) {
  const target = place.object === undefined ? undefined : find(visit, place);
  const root = visit.objects.get(place.object ?? 0);
  const page = root?._type === 'Page' ? root : (root?.page?.() ?? visit.contexts.at(-1)?.pages().at(-1));
  // Otherwise nothing is awaited before the call: a wait must begin before the click that follows it.
  if (['close', 'goto', 'reload'].includes(name)) {
    await Promise.all((target?.pages?.() ?? (page ? [page] : [])).map((/** @type {any} */ it) => visit.meter.settle(it)));
  }
  const start = performance.now();
  /** @type {any} */
  let result;
  /** @type {any} */
  let failed;
  let hasThrown = false;
  try {
    result = await invoke(visit, target, name, values);
    failed = NAVIGATIONS.has(name) && result ? badStatus(result) : undefined;
  } catch (error) {
    [failed, hasThrown] = [describe(error), true];
    // Chromium shows its own page for an error response without a body.
    const { navigation } = visit.meter;
    if (navigation && failed.error.includes('HTTP_RESPONSE_CODE')) failed = badStatus(navigation) ?? failed;
  }
  const us = (performance.now() - start) * 1e3;
  const body = () => ({
    value: encode(visit, result),
    samples: failed ? [] : visit.meter.take(),
    events: encode(visit, visit.events.take()),
    warnings: visit.meter.requests.takeWarnings(),
  });
  return {
    ...failed,
    us,
    is_whole: !hasThrown,
    status: result?._type === 'Response' && !isPlain(result) ? result.status() : undefined,
    screenshot: failed && title ? await screenshot(page, failed, name === 'goto' ? name : title) : undefined,
    body: hasThrown ? undefined : body(),
  };
}

module.exports = { operate };
