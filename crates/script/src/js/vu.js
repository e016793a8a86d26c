// What a VU has of its own. It lies behind a symbol of the VU's global object.
'use strict';
const { environment } = require('./environment.js');

/**
 * @typedef {object} Vu
 * @property {boolean} runs False while its init code runs.
 * @property {string} group
 * @property {number} lastId Of its timers, operations, and connections.
 * @property {import('./loop.js').Loop} [loop] Since it first started something.
 * @property {any} [http] Its copy of `k6/http`, for libraries that change it.
 * @property {any} [chai]
 * @property {import('./k6/browser/events.js').Listening} [browser]
 * @property {any} [options]
 * @property {Record<string, string>} [metadata]
 */

const OWN = Symbol('vu');

/** @returns {Vu} */
const my = () => /** @type {any} */ (globalThis)[OWN];

/**
 * Gives a new VU its record and its globals.
 * @param {number} number
 * @param {string} variables As JSON.
 */
function enter(number, variables) {
  Object.defineProperty(globalThis, OWN, { value: { runs: false, group: '', lastId: 0 } });
  Object.assign(globalThis, { global: globalThis, __VU: number, __ENV: environment(JSON.parse(variables)) });
}

/** @param {string} what */
function inRun(what) {
  if (!my().runs) throw new Error(`${what} is not available in the init context`);
}

/** @param {string} what What k6 refuses in the init context, where it does no harm. */
const strictlyInRun = (what) => void (!my().runs && host.meets('RunContext') && inRun(what));

/** @param {string} what */
function inInit(what) {
  if (my().runs) throw new Error(`${what} is only available in the init context`);
}

/** @param {string} what What k6 refuses after the init code, where it does no harm. */
const strictlyInInit = (what) => void (my().runs && host.meets('InitContext') && inInit(what));

/** @type {{ throw?: boolean, userAgent?: string } | undefined} */
let known;
/** The options of the test that modules apply. They are known once the init code has run. */
const settings = () => (known ??= JSON.parse(host.options()) ?? {});

module.exports = { my, enter, inRun, strictlyInRun, inInit, strictlyInInit, settings };
