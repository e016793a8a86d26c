// Acts as a user in a running browser, and closes it: node session.cjs DEVTOOLS_URL django|notes|roundup PASSWORD
// Needs playwright-core, found by NODE_PATH.
"use strict";
const { chromium } = require("playwright-core");

const [devtools, session, password] = process.argv.slice(2);

async function django(page) {
  await page.fill("#id_username", "ann");
  await page.fill("#id_password", password);
  await page.click("[type=submit]");
  await page.click(".model-note .addlink");
  await page.fill("#id_text", "Buy paper");
  await page.click("[name=_continue]");
  await page.click(".deletelink");
  await page.click("input[type=submit]");
  await page.waitForSelector("li.success");
}

async function notes(page) {
  await page.waitForURL(/counts/);
  await page.evaluate(async password => {
    const body = new URLSearchParams({ grant_type: "password", username: "ann", password });
    const token = await (await fetch("/token", { method: "POST", body })).json();
    const headers = { authorization: `Bearer ${token.access_token}`, "content-type": "application/json" };
    const text = JSON.stringify({ text: "costs ${price}" });
    const note = await (await fetch("/notes", { method: "POST", headers, body: text })).json();
    await (await fetch(`/notes/${note.id}`, { headers })).json();
    await fetch(`/notes/${note.id}`, { method: "DELETE", headers });
  }, password);
}

async function roundup(page) {
  await page.fill("[name=__login_name]", "admin");
  await page.fill("[name=__login_password]", password);
  await page.click("[type=submit][value=Login]");
  await page.click("text=Create New");
  await page.fill("[name=title]", "The printer is on fire");
  await page.selectOption("[name=priority]", { label: "urgent" });
  await page.fill("[name='@note']", "Since this morning.");
  await page.click("[name=submit_button]");
  await page.waitForSelector(".ok-message");
  await page.selectOption("[name=status]", { label: "resolved" });
  await page.fill("[name='@note']", "Put out.");
  await page.click("[name=submit_button]");
  await page.waitForSelector("text=edited ok");
}

(async () => {
  const browser = await chromium.connectOverCDP(devtools);
  await { django, notes, roundup }[session](browser.contexts()[0].pages()[0]);
  const control = await browser.newBrowserCDPSession();
  const closed = new Promise(resolve => browser.once("disconnected", resolve));
  await Promise.race([control.send("Browser.close"), closed]);
})();
