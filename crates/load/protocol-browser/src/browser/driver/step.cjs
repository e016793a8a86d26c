// The actions of a `browser` step.
'use strict';
const { basename } = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { badStatus, describe, screenshot, within } = require('./failure.cjs');
const { isBroken } = require('./requests.cjs');
const { navigate } = require('./visit.cjs');

/** @typedef {import('./visit.cjs').Visit} Visit */
/** @typedef {[name: string, subject: string, text: string]} Action */
/** @typedef {{ actions: Action[], files: Record<string, string>, wait: number, reads: boolean }} Step */
/** @typedef {{ page: any, frame: any, files: Step['files'], wait: number }} Scene Selectors are looked up in `frame`. */

const READ_MS = 5_000;
const LOOK_MS = 25;
/** Steps have one page, and would not see what a new tab shows. */
const SAME_TAB = `for (const [type, tag] of [['click', 'a'], ['submit', 'form']])
  addEventListener(type, (event) => event.target.closest?.(tag + '[target=_blank]')?.setAttribute('target', '_top'), true)`;

/** @type {Record<string, (scene: Scene, subject: string, text: string) => Promise<unknown>>} */
const ACTIONS = {
  open: (scene, url) => {
    scene.frame = scene.page;
    return navigate(scene.page, url);
  },
  click: ({ frame }, selector) => frame.click(selector),
  hover: ({ frame }, selector) => frame.hover(selector),
  tick: ({ frame }, selector) => frame.check(selector),
  untick: ({ frame }, selector) => frame.uncheck(selector),
  wait_for: ({ frame }, selector) => frame.locator(selector).filter({ visible: true }).first().waitFor(),
  fill: ({ frame }, selector, text) => frame.fill(selector, text),
  select: ({ frame }, selector, option) => frame.selectOption(selector, option),
  press: ({ frame }, selector, key) => frame.press(selector, key),
  upload,
  frame: enterFrame,
  expect,
};

/** @type {(scene: Scene, selector: string, paths: string) => Promise<void>} */
function upload({ frame, files }, selector, paths) {
  const chosen = paths.split('\n').filter(Boolean);
  return frame.setInputFiles(selector, chosen.map((path) => ({ name: basename(path), buffer: Buffer.from(files[path], 'base64') })));
}

/** @type {(scene: Scene, selector: string) => Promise<void>} */
async function enterFrame(scene, selector) {
  if (selector === 'top') {
    scene.frame = scene.page;
    return;
  }

  const element = await scene.frame.waitForSelector(selector, { state: 'attached' });
  const frame = await element.contentFrame();
  if (!frame) throw Object.assign(new Error(`\`${selector}\` is not a frame`), { outcome: 'check_failed' });
  scene.frame = frame;
}

/** @type {(element: any) => string} Runs in the page. Playwright's own search also finds hidden text. */
const shownText = (element) => [element, ...(element.shadowRoot?.children ?? [])]
  .filter((part) => part === element || part.checkVisibility())
  .map((part) => (part.matches('input:not([type=password]), textarea') ? part.value : (part.innerText ?? part.textContent)))
  .join(' ');

/** @type {(scene: Scene, selector: string, text: string) => Promise<void>} */
async function expect({ page, frame, wait }, selector, text) {
  const [elements, end] = [frame.locator(selector).filter({ visible: true }), performance.now() + wait];
  const plain = (/** @type {string} */ words) => words.replace(/\s+/g, ' ').trim().toLowerCase();
  const read = Object.assign(() => {}, { toString: () => `(all) => all.map(${shownText})` });
  await elements.first().waitFor().catch((/** @type {unknown} */ error) => {
    if (describe(error).outcome !== 'timeout') throw error;
  });
  for (;;) {
    /** @type {string[]} */
    const found = (await within(READ_MS, elements.evaluateAll(read))) ?? [];
    if (found.some((shown) => plain(shown).includes(plain(text)))) return;
    if (performance.now() >= end || page.isClosed()) {
      const instead = found.length ? `it has \`${found[0].trim().slice(0, 200)}\`` : 'no such element is visible';
      throw Object.assign(new Error(`expected \`${text}\` in \`${selector}\`, but ${instead}`), { outcome: 'check_failed' });
    }
    await sleep(LOOK_MS);
  }
}

/** @type {WeakMap<object, { response?: any, broken?: string }>} The last navigation of each page. */
const navigations = new WeakMap();

/** @param {Visit} visit */
async function newPage(visit) {
  const page = await (await visit.newContext()).newPage();
  visit.meter.changes = new Map();
  page.on('dialog', (/** @type {any} */ dialog) => within(READ_MS, dialog.accept(dialog.defaultValue())));
  await page.addInitScript(SAME_TAB);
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
async function perform(visit, { actions, files, wait, reads }, stop) {
  const page = (visit.page ??= await newPage(visit));
  page.setDefaultTimeout(wait);
  const scene = { page, frame: page, files, wait };
  let [ms, judged] = [0, navigations.get(page)];
  /** @type {import('./failure.cjs').Failed | undefined} */
  let failed;
  let [kind, isWhole] = ['', true];
  for (const [at, [name, subject, text]] of actions.entries()) {
    stop.throwIfAborted();
    if (name === 'open') await visit.meter.settle(page);
    const start = performance.now();
    const thrown = await ACTIONS[name](scene, subject, text).then(() => page.waitForLoadState()).then(() => undefined, describe);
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
    values: visit.meter.take().map(([metric, value]) => [metric, value]),
    provisional: visit.meter.takeChanges(),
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
