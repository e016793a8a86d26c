import assert from "node:assert/strict";
import { test } from "node:test";
import { base64, readChosen, testAmong, textOf } from "../files/uploads.js";

const upload = (path, text, encoding) => ({ path, bytes: Buffer.from(text, encoding) });
const chosen = (path, size = 1) => ({ path, file: { size, arrayBuffer: async () => new ArrayBuffer(size) } });

test("text is read as editors save it", () => {
  const text = "name: Åsa\r\nb: 1\r\n",
    little = Buffer.from("\ufeff" + text, "utf16le");
  for (const bytes of [Buffer.from(text), Buffer.from("\ufeff" + text), little, Buffer.from(little).swap16()])
    assert.equal(textOf({ path: "a.yaml", bytes }), "name: Åsa\nb: 1\n");
  assert.throws(() => textOf(upload("a.yaml", text, "latin1")), /a\.yaml is not text in UTF-8/);
  assert.throws(() => textOf(upload("a.yaml", "b: 1", "utf16le")), /UTF-16 with a byte order mark/);
});

test("every byte survives Base64", () => {
  const bytes = Uint8Array.from({ length: 300_001 }, (_, i) => i * 7);
  assert.equal(base64(bytes), Buffer.from(bytes).toString("base64"));
});

test("the test is the file that no other names", () => {
  const lib = upload("api.js", "export default {}"),
    script = upload("load.js", "import api from './api'; export default () => {}"),
    file = upload("shop.yaml", "\ufeffworkflows: { a: { steps: [ { script: { file: load.js } } ] } }", "utf16le"),
    data = [upload("users.csv", "a"), upload("compose.yaml", "services: {}")];
  assert.equal(testAmong([...data, lib, script]), script);
  assert.equal(testAmong([...data, lib, script, file]), file);
  assert.equal(testAmong([data[0]]), undefined);
});

test("paths begin within a chosen folder, and hidden folders stay out", async () => {
  const paths = async (...all) => (await readChosen(all.map(path => chosen(path)), [])).map(({ path }) => path);
  assert.deepEqual(await paths("shop/a.js", "shop/lib/b.js", "shop/.git/HEAD"), ["a.js", "lib/b.js"]);
  assert.deepEqual(await paths("lib/b.js", "a.js"), ["lib/b.js", "a.js"]);
});

test("too much is refused by name, and a file that is replaced does not count", async () => {
  const there = [{ path: "old.csv", bytes: new Uint8Array(40 << 20) }];
  await assert.rejects(readChosen([chosen("a.js"), chosen("new.csv", 30 << 20)], there), /new\.csv has 30\.0 MiB, .* 64\.0 MiB/);
  assert.equal((await readChosen([chosen("old.csv", 30 << 20)], there)).length, 1);
});
