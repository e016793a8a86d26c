// Repeats a finished run in the web UI: node again.cjs CHROMIUM PAGE TARGET SECRETS
// SECRETS is a JSON object with the value of each variable that the page may ask for.
"use strict";
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const [executablePath, runPage, target, secrets] = process.argv.slice(2);
// It is only checked, and never started.
const OTHER_TEST = `env: { BASE_URL: { default: "http://127.0.0.1:9" } }
target: \${env.BASE_URL}
workflows: { w: { load: once, steps: [ get: / ] } }`;

/** @param {import("playwright-core").Page} page */
async function runAgain(page) {
  page.setDefaultTimeout(60_000); // Only a hang takes that long.
  const says = (/** @type {string} */ selector, /** @type {string} */ text) => page.locator(selector, { hasText: text }).waitFor();
  const start = page.getByRole("button", { name: "Start run" });

  await page.goto(runPage);
  await says("#effective", target);
  await page.getByRole("link", { name: "Run again" }).click();
  await says("#verdict", "was not stored with the run");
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

  await expectNothingInherited(page);
  await page.goto(runPage);
  await page.getByRole("button", { name: "Delete…" }).click();
  await page.getByRole("button", { name: "Delete the run" }).click();
  await page.waitForURL(/index\.html/);
}

/**
 * Checks that neither a new run nor a pasted test has the overrides and variables of the page's run.
 * @param {import("playwright-core").Page} page
 */
async function expectNothingInherited(page) {
  await page.getByRole("link", { name: "Run again" }).click();
  await page.locator("#overrides", { hasText: "run.seed" }).waitFor();
  await page.locator("#text").selectText();
  await page.keyboard.insertText(OTHER_TEST);
  await page.locator("#target", { hasText: "http://127.0.0.1:9" }).waitFor();
  assert.ok(await page.locator("#overrides-section").isHidden());

  await page.getByRole("link", { name: "New run" }).click();
  await page.locator("#verdict", { hasText: "Ready" }).waitFor();
  assert.ok(await page.locator("#overrides-section").isHidden());
}

(async () => {
  const browser = await chromium.launch({ executablePath });
  try {
    await runAgain(await browser.newPage());
  } finally {
    await browser.close();
  }
})();
