#!/usr/bin/env node
// A plug-in: each VU has a page of a real browser. The `browser` step does this and more; this file shows how to wrap a
// library. Needs `npm install -g playwright-core` and, for the worker, NODE_PATH=$(npm root -g). BROWSER is the path of
// a browser, if Playwright has not installed one.
const { createInterface } = require("node:readline");
const { createRequire } = require("node:module");

const { chromium } = createRequire(__filename)("playwright-core");
const browser = chromium.launch({ executablePath: process.env.BROWSER });
/** @type {Map<number, Promise<{ page: any, status?: number }>>} By VU. */
const tabs = new Map();

/** @type {Record<string, (page: any, value: any) => Promise<unknown>>} */
const actions = {
  open: (page, url) => page.goto(url),
  click: (page, selector) => page.click(selector),
  async fill(page, fields) {
    // One after the other: the keyboard is in one field at a time.
    for (const [selector, text] of Object.entries(fields)) await page.fill(selector, String(text));
  },
  wait_for: (page, selector) => page.waitForSelector(selector),
};

async function newTab() {
  /** @type {{ page: any, status?: number }} */
  const tab = { page: await (await browser).newPage() };
  tab.page.on("response", (/** @type {any} */ response) => {
    if (response.request().isNavigationRequest() && response.frame() === tab.page.mainFrame()) tab.status = response.status();
  });
  return tab;
}

/** @param {{ id: number, user: number, call: object }} message */
async function perform({ id, user, call }) {
  try {
    const opening = tabs.get(user) ?? newTab();
    tabs.set(user, opening);
    const tab = await opening;
    const start = performance.now();
    for (const [name, value] of Object.entries(call)) await actions[name](tab.page, value);
    await tab.page.waitForLoadState();
    const us = (performance.now() - start) * 1000;
    const { page, status = 0 } = tab;
    const failure = status >= 400 && { outcome: status < 500 ? "http_4xx" : "http_5xx", error: `status ${status}` };
    return { id, us, status, url: page.url(), title: await page.title(), ...failure };
  } catch (thrown) {
    const { name, message } = /** @type {Error} */ (thrown);
    return { id, outcome: name === "TimeoutError" ? "timeout" : "rejected", error: message.split("\n")[0] };
  }
}

// Calls come after this line, so the start of the browser is in no latency.
browser.then(() => console.log(JSON.stringify({ keys: Object.keys(actions) })));
createInterface({ input: process.stdin }).on("close", process.exit).on("line", async (line) => {
  const message = JSON.parse(line);
  if ("end" in message) {
    const tab = tabs.get(message.end);
    tabs.delete(message.end);
    await (await tab)?.page.close();
  } else {
    console.log(JSON.stringify(await perform(message)));
  }
});
