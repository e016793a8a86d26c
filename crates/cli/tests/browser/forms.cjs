// Serves a page of forms, presses their buttons in a browser, and keeps serving: node forms.cjs CHROMIUM
// `/seen` returns the submissions since the last call. Needs playwright-core, found by NODE_PATH.
"use strict";
const http = require("node:http");
const { chromium } = require("playwright-core");

const PAGE = `<!doctype html><meta charset="utf-8"><base href="/base/"><link rel="icon" href="data:,">
<form id="all" method="POST" action="sent?kept=1#cut">
  <input type="hidden" name="token" value="a&amp;b =ü"><input name="empty"><input value="nameless">
  <input name="off" value="x" disabled><fieldset disabled><input name="inner" value="x"></fieldset>
  <input type="checkbox" name="box" checked><input type="checkbox" name="box" value="2"><input type="checkbox" name="box" value="3" checked>
  <input type="radio" name="radio" value="1" checked><input type="radio" name="radio" value="2" checked><input type="radio" name="none">
  <select name="first"><option disabled>no<option>  two   words <option>last</select>
  <select name="chosen"><option selected>a<optgroup label="g"><option value="b" selected>B</optgroup></select>
  <select name="many" multiple><option selected>a<option>b<option selected value="">c</select><select name="list" size="3"><option>a</select>
  <textarea name="text">
one
two &lt;</textarea><input type="file" name="file"><input type="hidden" name="_charset_">
  <template><input name="hidden" value="x"></template><input name="foreign" form="search" value="z">
  <button type="button" name="plain">-</button><input type="reset" name="reset">
  <button id="save" name="do" value="save">Save</button><input id="more" type="submit" name="more" value="And more">
  <button id="elsewhere" formaction="/sent/get" formmethod="get">-</button>
  <button id="parts" formenctype="multipart/form-data">-</button>
</form>
<input name="outside" form="all" value="o">
<form id="search" action="/sent?dropped=1"><input name="q" value="a b*~"><button id="find">Find</button></form>
<table><form method="post" action="../sent"><tr><td><input name="cell" value="1"><button id="row">-</button></td></tr></form></table>
<div><form action="/sent"><input type="hidden" name="ok" value="0"><input type="checkbox" name="ok" value="1" checked></div>
  <input type="range" name="r" max="5"><input type="color" name="c"><input type="email" name="e" value=" a@b ">
  <input type="submit" name="go" id="torn"></form><input name="after">`;
const BUTTONS = ["save", "more", "elsewhere", "parts", "find", "row", "torn"];

let seen = [];
const server = http.createServer(async (request, response) => {
  const chunks = await request.toArray();
  if (request.url === "/seen") {
    response.end(JSON.stringify(seen));
    seen = [];
    return;
  }
  if (request.url.includes("sent")) {
    const { method, url, headers } = request;
    const [type, boundary] = (headers["content-type"] ?? "").split("; boundary=");
    const text = Buffer.concat(chunks).toString();
    const body = boundary ? text.replaceAll(boundary, "").replace(/^content-\w+/gim, name => name.toLowerCase()) : text;
    seen.push({ method, url, type, body, origin: headers.origin, referer: headers.referer });
  }
  response.setHeader("content-type", "text/html; charset=utf-8");
  response.end(PAGE);
});

server.listen(0, "127.0.0.1", async () => {
  const { port } = server.address();
  const browser = await chromium.launch({ executablePath: process.argv[2] });
  const page = await browser.newPage();
  for (const button of BUTTONS) {
    await page.goto(`http://127.0.0.1:${port}/page?n=1`);
    await Promise.all([page.waitForURL(/sent/), page.click(`#${button}`)]);
  }
  await browser.close();
  console.log("listening on", port);
});
