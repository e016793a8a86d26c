// Waits until the HTML of a page contains all texts: node shows.cjs CHROMIUM URL TEXT...
"use strict";
const { chromium } = require("playwright-core");

const [executablePath, url, ...texts] = process.argv.slice(2);

(async () => {
  const browser = await chromium.launch({ executablePath });
  try {
    const page = await browser.newPage();
    await page.goto(url);
    const deadline = Date.now() + 60_000;
    for (;;) {
      const html = await page.content();
      const missing = texts.find(text => !html.includes(text));
      if (missing === undefined) return;
      if (Date.now() > deadline) throw new Error(`${url} lacks "${missing}": ${await page.innerText("body")}`);
      await page.waitForTimeout(100);
    }
  } finally {
    await browser.close();
  }
})();
