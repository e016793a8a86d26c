// `k6/x/sse`: a request whose events reach the script while they arrive.
'use strict';
const { my, inRun } = require('../../vu.js');
const { nextId } = require('../../loop.js');
const { text } = require('../../values.js');
require('../http/response.js');

/** @typedef {{ id: string, comment: string, name: string, data: string }} Event */

/** Unless the script limits it, a stream lasts as long as its iteration may. */
const TIMEOUT = '365d';
/** @type {Record<string, 'id' | 'comment' | 'name' | undefined>} */
const FIELDS = Object.assign(Object.create(null), { id: 'id', '': 'comment', event: 'name' });

/**
 * The event of the lines between two empty ones; none if they have only other fields, such as `retry`.
 * @param {string[]} lines
 */
function eventOf(lines) {
  /** @type {Event} */
  const event = { id: '', comment: '', name: '', data: '' };
  const data = [];
  let isEvent = false;
  for (const line of lines) {
    const [, name, value] = /** @type {string[]} */ (/^([^:]*):? ?(.*)$/s.exec(line));
    const field = FIELDS[name];
    if (name === 'data') data.push(value);
    else if (field) event[field] = value;
    isEvent ||= name === 'data' || field !== undefined;
  }
  // The extension drops empty lines at the end of the data.
  while (host.followsK6 && data.at(-1) === '') data.pop();
  return isEvent ? { ...event, data: data.join('\n') } : undefined;
}

/**
 * Blocks until the stream has ended.
 * @param {unknown} url
 * @param {any} given
 * @param {(client: object) => void} work
 */
function open(url, given, work) {
  inRun('sse.open()');
  if (typeof given === 'function') [given, work] = [undefined, given];
  if (typeof work !== 'function') throw new TypeError('the last argument of sse.open() must be a function');
  const { method, body, ...params } = given ?? {};
  const headers = { Accept: 'text/event-stream', 'Accept-Encoding': 'identity', ...params.headers };
  const tags = { group: my().group, url: text(url), ...params.tags };
  const id = nextId();
  /** @type {Record<string, Function[] | undefined>} */
  const handlers = Object.create(null);
  /** @type {(event: string, value?: unknown) => void} */
  const emit = (event, value) => handlers[event]?.forEach((handler) => handler(value));
  let isOpen = true;
  const client = {
    /** @type {(event: string, handler: Function) => void} */
    on: (event, handler) => void (handlers[event] ??= []).push(handler),
    close() {
      isOpen = false;
    },
  };
  /** @param {HostPart} part */
  const take = (part) => {
    if (part.kind === 'head') return emit('open');
    const event = eventOf(part.lines);
    if (!event) return;
    host.record(host.metric('sse_event', 0, false), 1, tags);
    emit('event', event);
  };

  work(client);
  const all = { timeout: TIMEOUT, ...params, headers, responseType: 'none' };
  // The extension also trims the body.
  const sent = host.followsK6 && typeof body === 'string' ? body.trim() : (body ?? undefined);
  host.startStream(id, [text(method) || 'GET', text(url), sent, all, undefined]);
  for (;;) {
    const event = host.nextPart(id, isOpen);
    if (event.part) {
      if (isOpen) take(event.part);
      continue;
    }
    const { url: last, status, headers: answered, error = event.error } = event.value ?? {};
    if (error) emit('error', { error: () => error, toString: () => error });
    if (event.error) throw new Error(event.error);
    return { url: last, status, headers: answered, error };
  }
}

// Metrics are declared in the init context, so that thresholds can name them.
module.exports = () => (host.metric('sse_event', 0, false), { open });
