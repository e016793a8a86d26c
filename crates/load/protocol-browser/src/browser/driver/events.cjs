// The events of a script's pages, until its VU takes them.
'use strict';

/** Only a page that floods its console or its server has more. */
const EVENTS_MAX = 20_000;
/** The VU asks again if it still waits for something. */
const WAIT_MS = 50;
const NAMES = ['console', 'request', 'response', 'requestfinished', 'requestfailed'];

class Events {
  /** @type {[handler: number, value: unknown][]} */
  #queue = [];
  #hasOverflowed = false;
  #wake = () => {};

  /**
   * @param {number} handler
   * @param {unknown} value
   */
  add(handler, value) {
    this.#hasOverflowed ||= this.#queue.length >= EVENTS_MAX;
    if (!this.#hasOverflowed) this.#queue.push([handler, value]);
    this.#wake();
  }

  /**
   * @param {any} page
   * @param {string} name
   * @param {number} handler
   */
  listen(page, name, handler) {
    if (!NAMES.includes(name)) throw new Error(`the event "${name}" is not supported`);
    /** @param {any} it */
    const shown = (it) => (name === 'console' ? { type: it.type(), text: it.text(), args: it.args() } : it);
    page.on(name, (/** @type {any} */ value) => this.add(handler, shown(value)));
  }

  /** Waits briefly for an event. */
  async wait() {
    if (this.#queue.length > 0) return;
    await new Promise((resolve) => {
      this.#wake = () => resolve(undefined);
      setTimeout(resolve, WAIT_MS);
    });
  }

  take() {
    if (this.#hasOverflowed) throw new Error(`more than ${EVENTS_MAX} events have waited for their handlers`);
    return this.#queue.splice(0);
  }
}

module.exports = { Events };
