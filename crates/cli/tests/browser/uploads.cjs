// Starts tests with their files from the page, and shows a cluster with every field: node uploads.cjs GATE TARGET CHROMIUM TOKEN
// The gate must allow at most 50 VUs. Needs playwright-core and axe-core, found by NODE_PATH.
"use strict";
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");
const axe = require("axe-core");
const { answers } = require("./cluster.cjs");

const [gate, target, executablePath, token] = process.argv.slice(2);

const SCRIPT = `import http from "k6/http";
import { check } from "k6";
import { path } from "./lib/paths.js";
const body = open("./body.bin", "b");
export const options = { vus: __ENV.VUS || 1, iterations: __ENV.VUS || 3, thresholds: { checks: ["rate==1"] } };
export default function () {
  http.post("${target}" + path, body, { tags: { name: path } });
  check(body, { "all bytes": () => new Uint8Array(body).join() === "0,255,13,10,128" });
}
`;
const TEST = `target: ${target}
data: { users: { csv: users.csv, pick: unique } }
thresholds: [ checks >= 100% ]
workflows:
  main:
    load: { vus: 1, iterations: 2 }
    steps: [ { get: /, check: [ 'users.name == "Åsa" || users.name == "Bo"' ] } ]
`;
const file = (name, content, encoding) => ({ name, mimeType: "application/octet-stream", buffer: Buffer.from(content, encoding) });

(async () => {
  const browser = await chromium.launch({ executablePath }),
    page = await browser.newPage({ viewport: { width: 390, height: 844 } }),
    errors = [];
  page.setDefaultTimeout(60_000); // Only a hang takes that long, as in the other tests.
  page.on("pageerror", error => errors.push(String(error)));
  // The browser itself logs each refused request.
  page.on("console", message => message.type() === "error" && !message.location().url.includes("/api/v1/") && errors.push(message.text()));
  const says = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor(),
    click = name => page.getByRole("button", { name, exact: true }).first().click();
  const audit = async what => {
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390, `the width of ${what}`);
    await page.evaluate(axe.source);
    const { violations } = await page.evaluate(() => window.axe.run());
    assert.deepEqual(violations.map(({ id, nodes }) => [id, nodes[0].html]), [], `a screen reader on ${what}`);
  };

  // A script: a module gets its path, a missing file is added, and the gate refuses too many VUs.
  await page.goto(`http://${gate}/new.html`);
  await page.getByLabel("Token").fill(token);
  await click("Sign in");
  await says("#verdict", "Ready");
  await page.setInputFiles("#file", [file("paths.js", 'export const path = "/echo";'), file("shop.js", SCRIPT)]);
  await says("#verdict", 'on line 3: cannot import "./lib/paths.js"');
  await page.getByLabel("Path of paths.js").fill("lib/paths.js");
  await page.keyboard.press("Enter");
  await says("#verdict", /on line 4: .*body\.bin/);
  await page.setInputFiles("#add", file("body.bin", [0, 255, 13, 10, 128]));
  await page.getByLabel("VUS", { exact: true }).fill("51");
  await says("#verdict", "✓ Ready: a script with up to 51 VUs");
  await click("Start run");
  await says("#because", "--max-vus");
  await audit("New run");
  await page.getByLabel("VUS", { exact: true }).fill("");
  await says("#verdict", "up to 1 VU");
  // As among several gates, where a new job has no owner for a moment.
  await page.route("**/events?charts", route => route.fulfill({ status: 503, json: { detail: "try again" } }), { times: 1 });
  await click("Start run");
  await says("#verdict", "✓ Passed");
  await says("#checks", "all bytes");
  await page.goto(`http://${gate}/`);
  await says("#runs", "shop");
  await audit("Runs");

  // A test file and its data, both as Windows saves them; the data is dropped.
  await page.goto(`http://${gate}/new.html`);
  await says("#verdict", "Ready");
  // The text field covers all of a long text, or clicks would miss it.
  await page.fill("#text", "# " + "wide ".repeat(99) + "\n".repeat(200));
  const boxes = await page.locator("#text, #ink").evaluateAll(all => all.map(it => it.getBoundingClientRect().toJSON()));
  assert.deepEqual(boxes[0], boxes[1]);
  await page.setInputFiles("#file", file("latin.yaml", TEST, "latin1"));
  await says("#notice", "latin.yaml is not text in UTF-8");
  await click("Close");
  await page.setInputFiles("#file", file("rows.yaml", "\ufeff" + TEST.replaceAll("\n", "\r\n"), "utf16le"));
  await says("#verdict", "on line 2: cannot read the file users.csv");
  const dataTransfer = await page.evaluateHandle(bytes => {
    const transfer = new DataTransfer();
    transfer.items.add(new File([new Uint8Array(bytes)], "users.csv"));
    return transfer;
  }, [...Buffer.from("\ufeffname\r\nÅsa\r\nBo\r\n", "utf16le")]);
  await page.dispatchEvent("#text", "drop", { dataTransfer });
  await says("#verdict", "✓ Ready: 2 requests");
  await click("Start run");
  await says("#verdict", "✓ Passed");

  // The same run, as if the page had seen it wait and start.
  await page.route("**/events?charts", async route => {
    const nothing = { elapsed_ms: 0, scales: [], gaps: [], thresholds: [], datacenters: [], examples: [] },
      views = ["queued", "running"].map(state => `event: view\ndata: ${JSON.stringify({ state: { state }, ...nothing })}\n\n`);
    const text = await (await route.fetch()).text();
    await route.fulfill({ body: text.replace(/event: ?plan\n.*?\n\n/s, plan => plan + views.join("")) });
  });
  await page.reload();
  await says("#verdict", "✓ Passed");
  await says("#steps", "main/");

  // A cluster that has everything to show.
  for (const [path, json] of Object.entries(answers(Date.now()))) await page.route(`**/api/v1/${path}`, route => route.fulfill({ json }));
  await page.goto(`http://${gate}/cluster.html`);
  await says("#verdict", "! One worker is lost in us-east");
  await says(".top", "1 lost");
  await says(".workers", "silent for 4 min");
  await says("#gates", "! ends in 6 days");
  await says("#queue", "12 cores in us-east");
  assert.doesNotMatch(await page.innerText("main"), /\b1 (workers|cores|VUs)|null|undefined|NaN/);
  const heights = await page.locator(".workers b").evaluateAll(all => all.map(name => name.getClientRects().length));
  assert.deepEqual(new Set(heights), new Set([1]), "a name takes several lines");
  await audit("Cluster");
  // The gate does not know this job.
  await click("Cancel…");
  await click("Cancel the run");
  await says("dialog [role=alert]", "job not found");

  assert.deepEqual(errors, []);
  await browser.close();
})().catch(error => {
  console.error(error);
  process.exit(1);
});
