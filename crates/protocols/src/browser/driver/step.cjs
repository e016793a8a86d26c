// The actions of a `browser` step.
'use strict';
const { badStatus, describe, screenshot, within } = require('./failure.cjs');
const { isBroken } = require('./meter.cjs');
const { navigate } = require('./visit.cjs');

/** @typedef {import('./visit.cjs').Visit} Visit */
/** @typedef {[name: string, subject: string, text: string]} Action */
/** @typedef {{ actions: Action[], wait: number, reads: boolean }} Step */

const READ_MS = 5_000;

/** @type {Record<string, (page: any, subject: string, text: string) => Promise<unknown>>} */
const ACTIONS = {
  open: (page, url) => navigate(page, url),
  click: (page, selector) => page.click(selector),
  hover: (page, selector) => page.hover(selector),
  tick: (page, selector) => page.check(selector),
  untick: (page, selector) => page.uncheck(selector),
  wait_for: (page, selector) => page.locator(selector).filter({ visible: true }).first().waitFor(),
  fill: (page, selector, text) => page.fill(selector, text),
  select: (page, selector, option) => page.selectOption(selector, option),
  press: (page, selector, key) => page.press(selector, key),
  async expect(page, selector, text) {
    const elements = page.locator(selector).filter({ visible: true });
    try {
      await elements.filter({ hasText: text }).first().waitFor();
    } catch (error) {
      if (describe(error).outcome !== 'timeout') throw error;
      const [found] = (await within(READ_MS, elements.allInnerTexts())) ?? [];
      const instead = found === undefined ? 'no such element is visible' : `it has \`${found.trim().slice(0, 200)}\``;
      throw Object.assign(new Error(`expected \`${text}\` in \`${selector}\`, but ${instead}`), { outcome: 'check_failed' });
    }
  },
};

/** @type {WeakMap<object, { response?: any, broken?: string }>} The last navigation of each page. */
const navigations = new WeakMap();

/** @param {Visit} visit */
async function newPage(visit) {
  const page = await (await visit.newContext()).newPage();
  const isOwn = (/** @type {any} */ request) => request.isNavigationRequest() && request.frame() === page.mainFrame();
  page.on('response', (/** @type {any} */ response) => isOwn(response.request()) && navigations.set(page, { response }));
  page.on('requestfailed', (/** @type {any} */ request) => {
    const broken = `${request.failure()?.errorText} at ${request.url()}`;
    // Chromium shows its own page for an error response without a body.
    if (isOwn(request) && isBroken(request) && !broken.includes('HTTP_RESPONSE_CODE')) navigations.set(page, { broken });
  });
  return page;
}

/**
 * @param {Visit} visit
 * @param {Step} step
 * @param {AbortSignal} stop
 */
async function perform(visit, { actions, wait, reads }, stop) {
  const page = (visit.page ??= await newPage(visit));
  page.setDefaultTimeout(wait);
  let [ms, judged] = [0, navigations.get(page)];
  /** @type {import('./failure.cjs').Failed | undefined} */
  let failed;
  let [kind, isWhole] = ['', true];
  for (const [at, [name, subject, text]] of actions.entries()) {
    stop.throwIfAborted();
    if (name === 'open') await visit.meter.settle(page);
    const start = performance.now();
    const thrown = await ACTIONS[name](page, subject, text).then(() => page.waitForLoadState()).then(() => undefined, describe);
    ms += performance.now() - start;
    // A page that did not load explains why an action on it failed.
    const { response, broken } = (navigations.get(page) !== judged && navigations.get(page)) || {};
    judged = navigations.get(page);
    failed = broken ? describe(broken) : ((response && badStatus(response)) ?? thrown);
    if (!failed) continue;
    kind = name === 'open' ? name : `${name} ${subject}`;
    isWhole = at === actions.length - 1 && Boolean(response) && failed !== thrown && (!thrown || name === 'open');
    break;
  }
  if (failed?.outcome !== 'timeout') await visit.meter.settle(page);
  const readable = () => page.evaluate("({ title: document.title, text: (document.body?.innerText ?? '').slice(0, 1e6) })");
  return {
    ...failed,
    us: ms * 1e3,
    is_whole: isWhole,
    status: judged?.response?.status(),
    screenshot: failed && (await screenshot(page, failed, kind)),
    body: { url: page.url(), ...(reads && isWhole && (await within(READ_MS, readable()))) },
    values: visit.meter.take(false).map(([metric, value]) => [metric, value]),
  };
}

/** @type {typeof perform} */
function takeStep(visit, step, stop) {
  const next = () => perform(visit, step, stop);
  const reply = visit.turn.then(next, next);
  visit.turn = reply;
  return reply;
}

module.exports = { takeStep };
