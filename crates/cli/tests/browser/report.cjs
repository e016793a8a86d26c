// Checks the layout and the tables of an HTML report at three widths: node report.cjs CHROMIUM FILE
// The report's steps `search`, `home` and `personalized_…` sent 12, 6 and 3 requests. The last step got only 404s.
"use strict";
const assert = require("node:assert/strict");
const { pathToFileURL } = require("node:url");
const axe = require("axe-core");
const { chromium } = require("playwright-core");
const { WIDTHS, clippedElements } = require("./clipped.cjs");

const [executablePath, file] = process.argv.slice(2);
const LAPTOP = { width: 1366, height: 768 };

/** @param {import("playwright-core").Page} page */
async function checkSorting(page) {
  const requests = () => page.locator("#steps td[data-title=Requests]").allTextContents();
  const header = name => page.locator("#steps thead").getByRole("button", { name, exact: true });

  await header("Step").press("Enter");
  assert.deepEqual(await requests(), ["6", "3", "12"]);

  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  assert.deepEqual(await requests(), ["12", "6", "3"]);

  await page.keyboard.press("Space");
  assert.deepEqual(await requests(), ["3", "6", "12"]);
  assert.equal(await page.locator("#steps [aria-sort=ascending]").textContent(), "Requests");
}

/** @param {import("playwright-core").Page} page */
async function checkReport(page) {
  const errors = [];
  page.on("pageerror", error => errors.push(String(error)));
  page.on("console", message => message.type() === "error" && errors.push(message.text()));
  page.setDefaultTimeout(60_000); // Only a hang takes that long.

  for (const width of WIDTHS) {
    await page.setViewportSize({ ...LAPTOP, width });
    await page.goto(pathToFileURL(file).href);

    const lastStep = await page.locator("#steps tbody tr").last().evaluate(row => row.getBoundingClientRect().bottom + scrollY);
    if (width >= LAPTOP.width) assert(lastStep < LAPTOP.height, "the steps are on the first screen");
    await checkSorting(page);

    await page.locator("#errors [aria-expanded=false]").press("Enter");
    assert.match(await page.locator("#errors pre").first().textContent(), /GET .*\/missing.*404/s);

    await page.locator("#selection summary").press("Enter");
    await page.locator("#selected-steps tbody").waitFor();
    assert.deepEqual(await page.evaluate(clippedElements), [], `clipped at ${width} px`);
  }

  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run());
  assert.deepEqual(violations.map(({ id, nodes }) => [id, nodes[0].html]), []);
  assert.deepEqual(errors, []);
}

(async () => {
  const browser = await chromium.launch({ executablePath });
  try {
    await checkReport(await browser.newPage({ viewport: LAPTOP }));
  } finally {
    await browser.close();
  }
})();
