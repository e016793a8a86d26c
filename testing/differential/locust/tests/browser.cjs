// Operates Locust's web UI for web_ui.py: node browser.cjs CHROMIUM URL
// Each input line is an action with its arguments, and each output line is the result, both as JSON.
"use strict";
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [executablePath, url] = process.argv.slice(2);

/** @param {import("playwright-core").Page} page */
function actionsOn(page) {
  /** @param {string} name */
  const press = name => page.getByRole("button", { name, exact: true }).click();

  /** @param {number} users */
  async function submitUsers(users) {
    await page.getByLabel("Number of users").fill(String(users));
    await page.getByLabel("Ramp up").fill("100");
    await page.locator("button[type=submit]").click();
  }

  /**
   * The page stops polling at the first state other than spawning or running. That state can be "cleanup", which comes
   * before the final counts, so only a reload shows them reliably.
   * @type {(name: string, route: string) => Promise<void>}
   */
  async function pressAndReload(name, route) {
    await Promise.all([page.waitForResponse(url + route), press(name)]);
    await page.reload();
  }

  let hasRun = false;
  return {
    /** @type {(users: number, host: string, runName: string) => Promise<void>} */
    async start(users, host, runName) {
      if (hasRun) await press("New");
      hasRun = true;

      await page.locator("input[name=host]").fill(host);
      const nameField = page.getByLabel("Run Name");
      if (!(await nameField.isVisible())) await press("Custom parameters");
      await nameField.fill(runName);
      await submitUsers(users);
    },

    /** @param {number} users */
    async scale(users) {
      await press("Edit");
      await submitUsers(users);
    },

    stop: () => pressAndReload("Stop", "/stop"),
    reset: () => pressAndReload("Reset", "/stats/reset"),

    async read() {
      const header = await page.locator("header").innerText();
      const requests = await page.locator("tr", { hasText: "Aggregated" }).locator("td").nth(2).innerText();
      return {
        state: header.match(/Status\s+(\w+)/i)?.[1].toLowerCase(),
        // A stopped test shows no user count.
        users: Number(header.match(/Users\s+(\d+)/i)?.[1] ?? 0),
        requests: Number(requests),
      };
    },
  };
}

(async () => {
  const browser = await chromium.launch({ executablePath });
  try {
    const page = await browser.newPage({ viewport: { width: 1600, height: 1000 } });
    page.setDefaultTimeout(60_000);
    await page.goto(url);

    const actions = actionsOn(page);
    for await (const line of readline.createInterface({ input: process.stdin })) {
      const [name, ...values] = JSON.parse(line);
      console.log(JSON.stringify((await actions[name](...values)) ?? null));
    }
  } finally {
    process.stdin.destroy();
    await browser.close();
  }
})();
