// The classes of `k6/browser`.
'use strict';
const { addTimer } = require('../../loop.js');
const { my } = require('../../vu.js');
const { on, route } = require('./events.js');
const { Remote, classes, placeOf, encode, ask, now, define, refuse } = require('./link.js');

/** What waits for an element. */
const OF_ELEMENTS = `check click dblclick dispatchEvent fill focus getAttribute hover innerHTML innerText inputValue
  isChecked isDisabled isEditable isEnabled press selectOption setChecked setInputFiles tap textContent type uncheck`;
const FINDERS = `locator frameLocator getByAltText getByLabel getByPlaceholder getByRole getByTestId getByText getByTitle`;
const NAVIGATIONS = 'goto setContent waitForLoadState waitForNavigation waitForSelector waitForURL';
const CODE = 'evaluate evaluateHandle';
const READERS = '$ $$ isHidden isVisible';

class Locator extends Remote {
  /** @this {any} */
  async all() {
    return Array.from({ length: await this.count() }, (_, at) => this.nth(at));
  }
}
class Device extends Remote {}
class Frame extends Remote {
  /** @param {number} ms */
  waitForTimeout(ms) {
    my().browser?.poll();
    return new Promise((resolve) => addTimer(resolve, Number(ms) || 0, 0));
  }
}
class Page extends Frame {
  /** @type {(event: string, handler: (value: any) => unknown) => void} */
  on(event, handler) {
    on(this, event, handler);
  }
  /** @type {(url: unknown, handler: unknown) => Promise<void>} */
  route(url, handler) {
    return route(this, url, handler);
  }
  get keyboard() {
    return new Device(further(this, 'keyboard', []));
  }
  get mouse() {
    return new Device(further(this, 'mouse', []));
  }
  get touchscreen() {
    return new Device(further(this, 'touchscreen', []));
  }
}
class BrowserContext extends Remote {}
class JSHandle extends Remote {
  asElement() {
    return this instanceof ElementHandle ? this : null;
  }
}
class ElementHandle extends JSHandle {}
class Request extends Remote {}
class Response extends Remote {}
class Route extends Remote {}
Object.assign(classes, { BrowserContext, Page, Frame, JSHandle, ElementHandle, Request, Response, Route });

/** @type {(self: Remote, name: string, values: unknown[]) => import('./link.js').Place} */
function further(self, name, values) {
  const place = placeOf(self);
  return { ...place, path: [...(place.path ?? []), [name, values.map(encode)]] };
}

/**
 * What an example of a failure shows of a call: the selector or the URL, and never what is typed.
 * @type {(self: Remote, name: string, values: unknown[]) => string}
 */
function subject(self, name, values) {
  const named = self instanceof Frame && name !== 'setContent' ? [values] : (placeOf(self).path ?? []).map(([, given]) => given);
  return named.flatMap(([first]) => (typeof first === 'string' ? [first] : [])).join(' ');
}

/**
 * k6 passes any number of values to code in the page, and calls text that is a function. Playwright passes one value.
 * @param {unknown} code
 */
function spreading(code) {
  const source = `(...given) => { const it = (${String(code).replace(/[\s;]+$/, '')}\n);
    return typeof it === 'function' ? it(...given.slice(0, -1), ...given.at(-1)) : it; }`;
  return Object.assign(() => {}, { toString: () => source });
}

/** @typedef {Parameters<typeof define>[2]} Work */
/** @type {Record<'request' | 'promise' | 'value' | 'locator' | 'code' | 'condition' | 'screenshot', Work>} By what a method is or gives. */
const KINDS = {
  request: (self, name, values) => ask(placeOf(self), name, values, subject(self, name, values)),
  promise: (self, name, values) => ask(placeOf(self), name, values),
  value: (self, name, values) => now(placeOf(self), name, values),
  locator: (self, name, values) => new Locator(further(self, name, values)),
  code: (self, name, [code, ...values]) => ask(placeOf(self), name, [spreading(code), values]),
  condition(self, name, [code, options, ...values]) {
    // The driver's polling is by frames unless it gets milliseconds.
    const polling = typeof options?.polling === 'number' ? options.polling : undefined;
    return ask(placeOf(self), name, [spreading(code), values, { timeout: options?.timeout, polling }], '');
  },
  async screenshot(self, name, [options]) {
    const { path, ...rest } = options ?? {};
    const image = await ask(placeOf(self), name, [/\.jpe?g$/i.test(path ?? '') ? { type: 'jpeg', ...rest } : rest]);
    if (path) host.saveFile(String(path), image);
    return image;
  },
};

/** @type {[typeof Remote, Partial<Record<keyof typeof KINDS | 'lacks', string>>][]} */
const METHODS = [
  [Frame, {
    request: `${OF_ELEMENTS} ${NAVIGATIONS}`,
    promise: `${READERS} content title`,
    value: 'childFrames isDetached name page parentFrame url',
    locator: FINDERS,
    code: CODE,
    condition: 'waitForFunction',
    lacks: 'frameElement',
  }],
  [Page, {
    request: 'goBack goForward reload waitForEvent waitForRequest waitForResponse',
    promise: 'bringToFront close emulateMedia opener setExtraHTTPHeaders setViewportSize throttleCPU throttleNetwork unroute unrouteAll',
    value: 'context frames isClosed mainFrame setDefaultNavigationTimeout setDefaultTimeout viewportSize',
    screenshot: 'screenshot',
    lacks: 'emulateVisionDeficiency workers',
  }],
  [Locator, {
    request: `${OF_ELEMENTS} blur clear dragTo pressSequentially scrollIntoViewIfNeeded selectText waitFor`,
    promise: 'allInnerTexts allTextContents boundingBox count isHidden isInViewport isVisible',
    code: `${CODE} evaluateAll`,
    locator: `${FINDERS} and contentFrame filter first last nth or`,
    screenshot: 'screenshot',
  }],
  [JSHandle, { promise: 'dispose getProperty jsonValue', code: CODE, lacks: 'getProperties' }],
  [ElementHandle, {
    request: `${OF_ELEMENTS} scrollIntoViewIfNeeded selectText waitForElementState waitForSelector`,
    promise: `${READERS} boundingBox contentFrame ownerFrame`,
    screenshot: 'screenshot',
  }],
  [Device, { request: 'click dblclick down insertText move press tap type up wheel' }],
  [BrowserContext, {
    promise: `addCookies addInitScript clearCookies clearPermissions close cookies grantPermissions newPage setGeolocation
      setOffline waitForEvent`,
    value: 'pages setDefaultNavigationTimeout setDefaultTimeout',
    lacks: 'browser setHTTPCredentials',
  }],
  [Request, {
    promise: 'allHeaders headerValue headersArray response',
    value: 'failure frame headers isNavigationRequest method postData postDataBuffer resourceType timing url',
    lacks: 'size',
  }],
  [Route, { promise: 'abort continue fulfill', value: 'request' }],
  [Response, {
    promise: 'allHeaders body headerValue headerValues headersArray json securityDetails serverAddr text',
    value: 'frame headers ok request status statusText url',
    lacks: 'size',
  }],
];
for (const [{ name, prototype }, methods] of METHODS) {
  for (const [kind, work] of Object.entries({ ...KINDS, lacks: refuse(name) })) {
    const names = methods[/** @type {keyof typeof methods} */ (kind)];
    if (names) define(prototype, names, work);
  }
}
