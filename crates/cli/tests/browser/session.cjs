// Acts as a user in a running browser, and closes it: node session.cjs DEVTOOLS_URL APPLICATION PASSWORD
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

// A Quick Draft, which the block editor then publishes under another title.
async function wordpress(page) {
  // The page moves the focus when it has loaded.
  await page.waitForSelector("#user_login:focus");
  await page.fill("#user_login", "ann");
  await page.fill("#user_pass", password);
  await page.click("#wp-submit");
  await page.waitForLoadState("load");
  await page.fill("#title", "Paper");
  await page.fill("#content", "Buy some.");
  await page.click("#save-post");
  await page.click(".drafts a[aria-label*=Paper]");
  await page.waitForFunction(() => globalThis.wp?.data?.select("core/editor")?.getCurrentPostId());
  await page.evaluate(async () => {
    const editor = globalThis.wp.data.dispatch("core/editor");
    await editor.editPost({ title: "More paper", status: "publish" });
    await editor.savePost();
  });
}

async function gitea(page) {
  await page.fill("#user_name", "ann");
  await page.fill("#password", password);
  await page.click("form button.primary");
  await page.waitForSelector(".dashboard");
  await page.goto(new URL("/acme/shop/issues/new", page.url()).href);
  await page.fill("#issue_title", "The printer is on fire");
  await page.click("#new-issue button.primary");
  await page.click("#issue-title-edit-show");
  await page.fill("#issue-title-editor input", "The printer was on fire");
  await page.click("#issue-title-editor .primary");
  await page.waitForSelector("#issue-title-display:has-text('was on')");
  await page.waitForLoadState("load");
  await page.fill("#comment-form textarea", "Put out.");
  await page.click("#comment-button");
  await page.waitForSelector(".render-content:has-text('Put out.')");
}

// Adds a topic to the account's own user page. Unlike saving the same text again, that always stores a revision.
/** @param {import("playwright-core").Page} page */
async function mediawiki(page) {
  await page.fill("#wpName1", "Ann");
  await page.fill("#wpPassword1", password);
  await page.click("#wpLoginAttempt");
  const userPage = new URL(await page.getAttribute("#pt-userpage a", "href"), page.url());
  userPage.searchParams.set("action", "edit");
  userPage.searchParams.set("section", "new");
  await page.goto(userPage.href);
  await page.fill("[name=wpSummary]", "Shopping");
  await page.fill("#wpTextbox1", "Buy paper.");
  await page.click("#wpSave");
  await page.waitForSelector(".mw-parser-output:has-text('Buy paper.')");
  await page.waitForLoadState("load");
}

/** @param {import("playwright-core").Page} page */
async function redmine(page) {
  await page.click("a.login");
  await page.fill("#username", "ann");
  await page.fill("#password", password);
  await page.click("#login-submit");
  await page.click("a.new-issue.icon");
  await page.fill("#issue_subject", "The printer is on fire");
  await page.click("#issue-form [name=commit]");
  await page.waitForURL(/issues\/\d/);
  await page.click("#content > .contextual .icon-edit");
  await page.fill("#issue_notes", "Put out.");
  await page.click("#issue-form [name=commit]");
  await page.waitForSelector(".journal:has-text('Put out.')");
}

async function trac(page) {
  await page.fill("#field-summary", "The printer is on fire");
  await page.fill("#field-description", "Since this morning.");
  await page.click("[name=submit]");
  await page.waitForURL(/ticket\/\d/);
  await page.fill("#comment", "Put out.");
  await page.click("a:text('Modify Ticket')");
  await page.selectOption("#field-priority", "minor");
  await page.check("#action_resolve");
  await page.click("#propertyform [name=submit]");
  await page.waitForSelector(".trac-status:has-text('closed')");
}

(async () => {
  const browser = await chromium.connectOverCDP(devtools);
  const sessions = { django, gitea, mediawiki, notes, redmine, roundup, trac, wordpress };
  await sessions[session](browser.contexts()[0].pages()[0]);
  const control = await browser.newBrowserCDPSession();
  const closed = new Promise(resolve => browser.once("disconnected", resolve));
  await Promise.race([control.send("Browser.close"), closed]);
})();
