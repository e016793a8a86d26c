// The main ways through the pages of a gate, in Chromium: node ways.cjs GATE TARGET CHROMIUM TOKEN
// Needs playwright-core and axe-core, found by NODE_PATH.
"use strict";
const assert = require("node:assert/strict");
const net = require("node:net");
const { chromium } = require("playwright-core");
const axe = require("axe-core");

const [gate, target, executablePath, token] = process.argv.slice(2),
  headers = { authorization: `Bearer ${token}` },
  [gateHost, gatePort] = gate.split(":");

/** A way to the gate that can be cut. */
class Way {
  #sockets = new Set();
  #server = net.createServer(near => {
    const far = net.connect(+gatePort, gateHost);
    for (const [one, other] of [[near, far], [far, near]]) {
      this.#sockets.add(one);
      one.on("error", () => other.destroy());
      one.on("close", () => (other.destroy(), this.#sockets.delete(one)));
      one.pipe(other);
    }
  });
  open(port = 0) {
    return new Promise(done => this.#server.listen(port, "127.0.0.1", () => done(this.#server.address().port)));
  }
  cut() {
    const closed = new Promise(done => this.#server.close(done));
    this.#sockets.forEach(socket => socket.destroy());
    return closed;
  }
}

const file = seconds => `name: browsed by hand
target: ${target}
thresholds: [ failed < 1% ]
workflows:
  main:
    load: { rate: 40/s, duration: ${seconds}s }
    stepps: [ { name: home, get: / }, { name: cart, get: /cart } ]
`;

(async () => {
  const way = new Way(),
    port = await way.open(),
    base = `http://127.0.0.1:${port}/`,
    browser = await chromium.launch({ executablePath }),
    page = await browser.newPage({ viewport: { width: 1440, height: 900 } }),
    errors = [];
  let isCut = false;
  page.setDefaultTimeout(60_000); // Only a hang takes that long, as in the other tests.
  page.on("pageerror", error => errors.push(String(error)));
  page.on("console", message => message.type() === "error" && !isCut && !message.location().url.endsWith("/steer") && errors.push(message.text()));

  /** Waits for a text. Pages draw later what cannot be seen. */
  const says = async (selector, text) => {
      await page.locator(selector).first().scrollIntoViewIfNeeded();
      await page.locator(selector, { hasText: text }).first().waitFor();
    },
    press = async (key, times = 1) => {
      for (let i = 0; i < times; i++) await page.keyboard.press(key);
    },
    click = name => page.getByRole("button", { name, exact: true }).first().click();
  const audit = async what => {
    await page.evaluate(axe.source);
    const { violations } = await page.evaluate(() => window.axe.run());
    assert.deepEqual(violations.map(({ id, nodes }) => [id, nodes[0].html]), [], `a screen reader on ${what}`);
  };

  /** The gate refuses to steer while this runs. */
  const refusing = async does => {
    await page.route("**/steer", route => route.fulfill({ status: 409, json: { detail: "not now" } }));
    await does();
    await page.unroute("**/steer");
  };
  const firstView = async job => {
    let text = "";
    for await (const part of (await fetch(`http://${gate}/api/v1/jobs/${job}/events`, { headers })).body.pipeThrough(new TextDecoderStream())) {
      const [, view] = (text += part).match(/^data: ?(.*"scales".*)\n/m) ?? [];
      if (view) return JSON.parse(view);
    }
  };

  // The printed link signs in. The token leaves the address, and is in no cookie, which other ports would get too.
  await page.goto(`${base}cluster.html#token=${token}`);
  await page.waitForURL(`${base}cluster.html`);
  assert.deepEqual(await page.context().cookies(), []);

  // A test with a mistake is mended and started.
  const start = async seconds => {
    await page.goto(base + "new.html");
    await says("#verdict", "Ready"); // Of the template.
    await page.locator("#text").fill(file(seconds));
    await says("#verdict", "✗");
    await page.getByRole("button", { name: "Change to steps" }).click();
    await says("#verdict", "✓ Ready");
  };
  await start(240); // It must still run when it is stopped below, even on a busy machine.
  await audit("New run");
  await click("Start run");
  await page.waitForURL(/run\.html\?run=/);
  const first = new URL(page.url()).searchParams.get("run");
  await says("#steps", "main/cart");
  await says("#key-metrics", "Throughput");
  await says("#progress", /^\+(?!00:0[0-7])/);

  // Keys select a range, and show everything again.
  await page.locator("#charts").focus();
  await press("ArrowLeft");
  await press("Shift+ArrowLeft", 4);
  await press("Enter");
  await page.waitForURL(/from=/);
  const link = page.url();
  await says("#selected-steps", "main/cart");
  await press("Escape");
  await page.waitForURL(address => !address.search.includes("from="));

  // It pauses, goes on, and takes less load.
  await press("p");
  await says("#state", "paused");
  await press("p");
  await page.getByRole("button", { name: "Pause", exact: true }).waitFor();
  await click("Scale…");
  const { scales: [{ most }] } = await firstView(first);
  assert.equal(await page.locator("dialog input[type=range]").getAttribute("max"), String(most));
  await page.locator("dialog input[type=range]").fill("50");
  await refusing(async () => {
    await click("Scale");
    await says("dialog [role=alert]", "not now");
  });
  await click("Scale");
  await says("#events", "50");
  await refusing(async () => {
    await click("Pause");
    await says("#notice", "not now");
  });
  await click("Close");

  // The gate goes, and comes back.
  isCut = true;
  await way.cut();
  await says("#state", "not connected");
  await way.open(port);
  await says("#state", "running");
  isCut = false;
  await audit("a running test");

  await click("Stop…");
  await click("Stop");
  await page.locator("#actions a", { hasText: "Compare" }).waitFor();
  await audit("a test that has ended");
  await says("#because", "no earlier run of this test has completed");

  // What is below the window has the final figures too.
  const { summary } = await (await fetch(`http://${gate}/api/v1/jobs/${first}/results`, { headers })).json(),
    requests = summary.steps.find(({ name }) => name === "main/home").totals.requests;
  await page.goto(`${base}run.html?run=${first}`);
  await page.locator("#steps td", { hasText: new RegExp(`^${requests.toLocaleString("en-US")}$`) }).first().waitFor();
  assert.equal(await page.evaluate(() => scrollY), 0);
  await page.locator("#actions a", { hasText: "Compare" }).click();
  await says("#verdict", "Nothing to compare with");
  assert.equal(await page.locator("section:visible").count(), 0);

  // Someone else follows the link.
  await page.goto(link);
  await says("#steps", "main/cart");
  await says("#range", " to ");

  // Two whole runs of the test are compared.
  for (let last = first, i = 0; i < 2; i++) {
    await start(3);
    await click("Start run");
    await page.waitForURL(address => /run=/.test(address) && !address.search.includes(last));
    last = new URL(page.url()).searchParams.get("run");
    await page.locator("#actions a", { hasText: "Compare" }).waitFor();
  }
  await page.locator("#actions a", { hasText: "Compare" }).click();
  await says("body", "main/home");
  await audit("Compare");

  for (const [name, text] of [["index.html", "browsed by hand"], ["cluster.html", "local"]]) {
    await page.goto(base + name);
    await says("main", text);
    await audit(name);
  }
  assert.deepEqual(errors, []);
  await browser.close();
  await way.cut();
})().catch(error => {
  console.error(error);
  process.exit(1);
});
