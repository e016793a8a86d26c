// The script's side of the event loop: what to call when Rust reports the next event.
'use strict';
const { my } = require('./vu.js');

/**
 * @typedef {{ id: number, at: number, every: number, work: Function, values: unknown[] }} Timer
 *
 * @typedef {object} Operation
 * @property {(value: any) => void} resolve
 * @property {(error: Error) => void} reject
 *
 * @typedef {object} Connection
 * @property {string} protocol
 * @property {(answer: HostAnswer) => void} hear Takes its next event.
 * @property {() => void} drop Closes it, because its iteration has failed.
 *
 * @typedef {object} Loop
 * @property {Timer[]} timers
 * @property {Map<number, Operation>} operations
 * @property {Map<number, Connection>} connections
 * @property {boolean} hasHeard Whether the last event was one of a connection.
 * @property {number} turns
 * @property {Map<number, () => void>} [last] What is done when the iteration ends.
 */

/** @returns {Loop} */
function own() {
  host.later();
  return (my().loop ??= { timers: [], operations: new Map(), connections: new Map(), hasHeard: false, turns: 0 });
}

/** A number for a timer, an operation, or a connection. */
const nextId = () => ++my().lastId;

/**
 * @param {Function} work
 * @param {number} waitMs
 * @param {number} everyMs 0 for once.
 * @param {unknown[]} [values]
 */
function addTimer(work, waitMs, everyMs, values = []) {
  const id = nextId();
  own().timers.push({ id, at: host.time() + waitMs, every: everyMs, work, values });
  return id;
}

/** @param {unknown} id */
function clearTimer(id) {
  const { loop } = my();
  if (loop) loop.timers = loop.timers.filter((timer) => timer.id !== id);
}

/**
 * Registers an operation that `start` begins under an ID. If that returns something, it has ended at once.
 * @param {(id: number) => unknown} start
 * @param {Operation} operation
 */
function begin(start, operation) {
  const id = nextId();
  const result = start(id);
  if (result === undefined) own().operations.set(id, operation);
  else operation.resolve(result);
}

/**
 * The promise of an operation.
 * @param {(id: number) => unknown} start
 * @returns {Promise<any>}
 */
const promised = (start) => new Promise((resolve, reject) => begin(start, { resolve, reject }));

/**
 * Hears the events of a connection, which keeps the iteration alive until it is forgotten.
 * @param {number} id
 * @param {Connection} connection
 */
const listen = (id, connection) => void own().connections.set(id, connection);

/** @param {number} id */
const forget = (id) => my().loop?.connections.delete(id) ?? false;

/**
 * One listen for each protocol. The first one wins if several have a message, so they change places.
 * @param {Loop} loop
 */
function listens(loop) {
  /** @type {Record<string, number[]>} */
  const ids = {};
  for (const [id, { protocol }] of loop.connections) (ids[protocol] ??= []).push(id);
  const all = Object.entries(ids).map(([protocol, listen]) => ({ protocol, keys: { listen } }));
  return all.length < 2 ? all : [...all.splice(++loop.turns % all.length), ...all];
}

/**
 * @param {Loop} loop
 * @param {HostEvent} event
 */
function dispatch(loop, event) {
  if ('heard' in event) {
    const { error, event: what } = event.heard;
    if (!what) throw new Error(error);
    loop.connections.get(what.connection)?.hear(event.heard);
    return;
  }
  const operation = loop.operations.get(event.id);
  loop.operations.delete(event.id);
  if (event.error === undefined) operation?.resolve(event.value);
  else operation?.reject(new Error(event.error));
}

/**
 * Does something when the iteration ends, also if it fails. Later work with the same ID replaces it.
 * @type {(id: number, work: () => void) => void}
 */
const atEnd = (id, work) => void (own().last ??= new Map()).set(id, work);

/** @param {Loop | undefined} loop */
function finish(loop) {
  loop?.last?.forEach((work) => work());
  loop?.last?.clear();
}

/** Handles one event of the VU; false if there is nothing left to wait for. */
function pump() {
  const { loop } = my();
  if (!loop) return false;
  /** @type {Timer | undefined} */
  let next;
  for (const timer of loop.timers) if (!next || timer.at < next.at) next = timer;
  if (loop.connections.size + loop.operations.size > 0) {
    const within = (next?.at ?? Infinity) - host.time();
    // Timers and messages take turns, so that neither can keep the other waiting.
    const event = host.wait(within, loop.hasHeard && within <= 0 ? [] : listens(loop));
    loop.hasHeard = event !== undefined && 'heard' in event;
    if (event) dispatch(loop, event);
    if (event || !next || next.at > host.time()) return true;
  } else if (next) {
    host.sleep((next.at - host.time()) / 1e3);
  } else {
    finish(loop);
    return false;
  }
  if (next.every) next.at = Math.max(next.at + next.every, host.time()); // No burst after a stall.
  else clearTimer(next.id);
  next.work.apply(globalThis, next.values);
  return true;
}

/** Forgets what an iteration has left when it failed. */
function reset() {
  const vu = my();
  const { loop } = vu;
  vu.loop = undefined;
  finish(loop);
  loop?.connections.forEach((connection) => connection.drop());
}

module.exports = { nextId, addTimer, clearTimer, begin, promised, listen, forget, atEnd, pump, reset };
