// Drives one Chromium for the VUs of a core, in the line protocol of plug-ins. Its argument is the JSON of `Setup`.
'use strict';
const { createRequire } = require('node:module');
const { join } = require('node:path');
const { createInterface } = require('node:readline');
const { readFileSync } = require('node:fs');
const { takeStep } = require('./step.cjs');
const { operate } = require('./remote.cjs');
const { describe } = require('./failure.cjs');
const { Visit } = require('./visit.cjs');

/** Hyperscale reads no longer line. */
const LINE_BYTES_MAX = 16 << 20;
const FLAGS = [
  // Only contexts have a way out, through the proxy of their VU. Chromium's own requests end here.
  '--proxy-server=socks5://nowhere.invalid:1',
  '--proxy-bypass-list=<-loopback>',
  '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
  // A context would ask Google about each form. Chromium itself refuses port 1.
  '--autofill-server-url=https://nowhere.invalid:1/',
  '--disable-quic',
  '--force-webrtc-ip-handling-policy=disable_non_proxied_udp',
  '--webrtc-ip-handling-policy=disable_non_proxied_udp',
];

/** @param {object} message */
const say = (message) => process.stdout.write(`${JSON.stringify(message)}\n`);

/** @param {unknown} error */
function giveUp(error) {
  // Playwright's message goes on with the command line, and has the browser's words in the middle.
  const lines = String(error).split('\n');
  console.error(lines.find((line) => /\[err\].*(error|fatal)/i.test(line)) ?? lines[0]);
  process.exit(1);
}

async function main() {
  const { directory, executable, sandbox } = JSON.parse(process.argv[2]);
  const { chromium, devices } = createRequire(join(directory, 'package.json'))('playwright-core');
  const vitals = readFileSync(join(directory, 'node_modules/web-vitals/dist/web-vitals.iife.js'), 'utf8');
  const chromiumSandbox = sandbox && process.getuid?.() !== 0;
  const browser = await chromium.launch({ executablePath: executable ?? undefined, chromiumSandbox, args: FLAGS, handleSIGTERM: false });
  const lost = () => giveUp('the browser has ended');
  /** @type {Promise<void> | undefined} A browser that is killed leaves files. */
  let closing;
  const close = () => (closing ??= browser.off('disconnected', lost).close().finally(() => process.exit(0)));
  browser.on('disconnected', lost);
  process.on('SIGTERM', close);
  process.stdout.on('error', close);
  // The first page takes much longer than later ones.
  await (await browser.newPage()).close();

  /** @type {Map<number, Visit>} */
  const visits = new Map();
  /** @type {Map<number, AbortController>} */
  const running = new Map();

  /** @param {any} call */
  async function answer({ id, user, port, insecure, step, operation }) {
    const visit = visits.get(user) ?? new Visit({ browser, devices, vitals, port, insecure });
    const stop = new AbortController();
    visits.set(user, visit);
    running.set(id, stop);
    try {
      const reply = { id, ...(await (step ? takeStep(visit, step, stop.signal) : operate(visit, operation))) };
      if (Buffer.byteLength(JSON.stringify(reply)) >= LINE_BYTES_MAX) throw new Error('the result exceeds 16 MiB');
      say(reply);
    } catch (error) {
      say({ id, ...describe(error) });
    } finally {
      running.delete(id);
    }
  }

  say({ version: browser.version() });
  for await (const line of createInterface({ input: process.stdin })) {
    const message = JSON.parse(line);
    if ('cancel' in message) {
      running.get(message.cancel)?.abort();
    } else if ('end' in message) {
      visits.get(message.end)?.end().catch((error) => closing ?? giveUp(error));
      visits.delete(message.end);
    } else {
      void answer(message);
    }
  }
  await close();
}

main().catch(giveUp);
