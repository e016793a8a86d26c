// Repeats a finished run in the web UI: node again.cjs CHROMIUM PAGE TARGET SECRETS
// SECRETS is a JSON object with the value of each variable that the page may ask for.
"use strict";
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const [executablePath, runPage, target, secrets] = process.argv.slice(2);

/** @param {import("playwright-core").Page} page */
async function runAgain(page) {
  page.setDefaultTimeout(60_000); // Only a hang takes that long.
  const says = (/** @type {string} */ selector, /** @type {string} */ text) => page.locator(selector, { hasText: text }).waitFor();
  const start = page.getByRole("button", { name: "Start run" });

  await page.goto(runPage);
  await says("#effective", target);
  await page.getByRole("link", { name: "Run again" }).click();
  await says("#verdict", "was not stored with the run");
  await says("#missing", "API_KEY");
  assert.ok(await start.isDisabled());
  assert.ok(!(await page.locator("#text").inputValue()).includes("***"));

  // The declared secret appears once the file can be read.
  for (const isBlank of [true, false]) {
    await page.locator(isBlank ? "#v-__MASKED_PASSWORD_1__" : "#v-API_KEY").waitFor();
    for (const [name, value] of Object.entries(JSON.parse(secrets))) {
      const field = page.locator(`#v-${name}[type=password]`);
      if (await field.count()) await field.fill(value);
    }
  }

  await says("#verdict", "Ready");
  await says("#target", target);
  const [above, button] = [await page.locator("#target").boundingBox(), await start.boundingBox()];
  assert.ok(above && button && above.y < button.y);

  await start.click();
  await page.waitForURL(/run\.html/);
  await page.getByRole("link", { name: "Run again" }).waitFor();
}

(async () => {
  const browser = await chromium.launch({ executablePath });
  try {
    await runAgain(await browser.newPage());
  } finally {
    await browser.close();
  }
})();
