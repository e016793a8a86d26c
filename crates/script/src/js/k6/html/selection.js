// A list of nodes with the interface of jQuery.
'use strict';
const { ROOT, above, gather, walk } = require('./nodes.js');
const { dom } = host;

/** @typedef {import('./nodes.js').Page} Page */
/** @typedef {(at: number, one: Selection) => unknown} Condition */

// Most scripts only read text and attributes, so these files load on first use.
const elements = () => require('./element.js');
const values = () => require('./values.js');

/** @param {unknown} value */
const integer = (value) => Math.trunc(Number(value)) || 0;

/**
 * @param {unknown} value
 * @param {string} method
 */
function needFunction(value, method) {
  if (typeof value !== 'function') throw new TypeError(`${method}() needs a function`);
}

class Selection {
  #page;
  #ids;
  #previous;

  /**
   * @param {Page} page
   * @param {number[]} ids
   * @param {Selection} [previous] The result of `end()`.
   */
  constructor(page, ids, previous) {
    this.#page = page;
    this.#ids = ids;
    this.#previous = previous;
    this.url = page.url;
  }

  /**
   * @param {number[]} ids
   * @param {Selection} [previous]
   * @returns {Selection}
   */
  #like(ids, previous) {
    return new /** @type {typeof Selection} */ (this.constructor)(this.#page, ids, previous);
  }

  /**
   * @param {number[]} ids
   * @param {unknown} [selector]
   */
  #then(ids, selector) {
    return this.#like(selector === undefined ? ids : dom.filter(this.#page.doc, ids, String(selector)), this);
  }

  /**
   * The page and the nodes of a selection or an element.
   * @param {unknown} given
   * @returns {[Page, number[]]}
   */
  static #partsOf(given) {
    const selection = given instanceof Selection ? given : elements().selectionOf(given);
    if (!selection) throw new TypeError(`expected a selector, a selection, or an element, found ${typeof given}`);
    return [selection.#page, selection.#ids];
  }

  /**
   * The nodes of a selection or an element that are in this document.
   * @param {unknown} given
   */
  #nodesOf(given) {
    const [page, ids] = Selection.#partsOf(given);
    return page === this.#page ? ids : [];
  }

  /**
   * @param {number[]} ids
   * @param {unknown} by A selector, a selection, or an element.
   */
  #matching(ids, by) {
    if (typeof by === 'string') return dom.filter(this.#page.doc, ids, by);
    const others = new Set(this.#nodesOf(by));
    return ids.filter((id) => others.has(id));
  }

  /** @param {Function} condition */
  #asking(condition) {
    const { Candidate } = require('./candidate.js');
    return (/** @type {number} */ id, /** @type {number} */ at) => condition(at, new Candidate(this.#page, [id]));
  }

  /** @param {unknown} by */
  #chosen(by) {
    return typeof by === 'function' ? this.#ids.filter(this.#asking(by)) : this.#matching(this.#ids, by);
  }

  /**
   * @param {'parent' | 'next' | 'previous'} direction
   * @param {unknown} selector
   * @param {number} [most]
   */
  #along(direction, selector, most) {
    return this.#then(gather(this.#ids, (id) => walk(this.#page, id, direction, most)), selector);
  }

  /**
   * @param {'parent' | 'next' | 'previous'} direction
   * @param {unknown} end
   * @param {unknown} selector
   */
  #until(direction, end, selector) {
    const before = (/** @type {number} */ id) => {
      const all = walk(this.#page, id, direction);
      const [stop] = end === undefined || end === null ? [] : this.#matching(all, end);
      return stop === undefined ? all : all.slice(0, all.indexOf(stop));
    };
    return this.#then(gather(this.#ids, before), selector);
  }

  /** @param {unknown} by */
  find(by) {
    if (typeof by === 'string') return this.#like(dom.find(this.#page.doc, this.#ids, by), this);
    const own = new Set(this.#ids);
    return this.#then(this.#nodesOf(by).filter((id) => above(this.#page, id).some((one) => own.has(one))));
  }

  /** @param {unknown} by */
  single(by) {
    return this.find(by).first();
  }

  /** @param {unknown} by */
  add(by) {
    const [page, ids] = Selection.#partsOf(typeof by === 'string' ? this.#like([ROOT]).find(by) : by);
    if (page !== this.#page) throw new Error('add() cannot combine two documents: call html() only once');
    return this.#then([...new Set([...this.#ids, ...ids])]);
  }

  /** @param {unknown} by */
  filter(by) {
    return this.#then(this.#chosen(by));
  }

  /** @param {unknown} by */
  not(by) {
    const others = new Set(this.#chosen(by));
    return this.#then(this.#ids.filter((id) => !others.has(id)));
  }

  /** @param {unknown} by */
  is(by) {
    return typeof by === 'function' ? this.#ids.some(this.#asking(by)) : this.#matching(this.#ids, by).length > 0;
  }

  /** @param {unknown} by */
  has(by) {
    const inner = typeof by === 'string' ? dom.find(this.#page.doc, this.#ids, by) : this.#nodesOf(by);
    const outer = new Set(inner.flatMap((id) => above(this.#page, id)));
    return this.#then(this.#ids.filter((id) => outer.has(id)));
  }

  /** @param {unknown} by */
  closest(by) {
    return this.#then(gather(this.#ids, (id) => this.#matching([id, ...above(this.#page, id)], by).slice(0, 1)));
  }

  /** @param {string} [selector] */
  children(selector) {
    return this.#then(gather(this.#ids, (id) => dom.elements(this.#page.doc, id)), selector);
  }

  contents() {
    return this.#then(gather(this.#ids, (id) => dom.children(this.#page.doc, id)));
  }

  /** @param {string} [selector] */
  siblings(selector) {
    const page = this.#page;
    const around = (/** @type {number} */ id) => [...walk(page, id, 'previous').reverse(), ...walk(page, id, 'next')];
    return this.#then(gather(this.#ids, around), selector);
  }

  /** @param {string} [selector] */
  parent(selector) {
    return this.#along('parent', selector, 1);
  }

  /** @param {string} [selector] */
  parents(selector) {
    return this.#along('parent', selector);
  }

  /** @param {string} [selector] */
  next(selector) {
    return this.#along('next', selector, 1);
  }

  /** @param {string} [selector] */
  nextAll(selector) {
    return this.#along('next', selector);
  }

  /** @param {string} [selector] */
  prev(selector) {
    return this.#along('previous', selector, 1);
  }

  /** @param {string} [selector] */
  prevAll(selector) {
    return this.#along('previous', selector);
  }

  /**
   * @param {unknown} [end]
   * @param {string} [selector]
   */
  parentsUntil(end, selector) {
    return this.#until('parent', end, selector);
  }

  /**
   * @param {unknown} [end]
   * @param {string} [selector]
   */
  nextUntil(end, selector) {
    return this.#until('next', end, selector);
  }

  /**
   * @param {unknown} [end]
   * @param {string} [selector]
   */
  prevUntil(end, selector) {
    return this.#until('previous', end, selector);
  }

  /** @param {number} at */
  eq(at) {
    const id = this.#ids.at(at);
    return id === undefined ? this.#like([]) : this.#then([id]);
  }

  first() {
    return this.eq(0);
  }

  last() {
    return this.eq(-1);
  }

  /**
   * @param {number} [start]
   * @param {number} [end]
   */
  slice(start, end) {
    return this.#then(this.#ids.slice(start, end));
  }

  /** @returns {Selection} */
  end() {
    return this.#previous ?? this.#like([]);
  }

  size() {
    return this.#ids.length;
  }

  get length() {
    return this.#ids.length;
  }

  /**
   * As in k6, a negative position does not reach the first element.
   * @param {number} [at]
   * @returns {unknown}
   */
  get(at) {
    const { elementOf } = elements();
    if (at === undefined) return this.#ids.map((id) => elementOf(this.#page, id));
    return integer(at) > -this.#ids.length ? elementOf(this.#page, this.#ids.at(at)) : undefined;
  }

  toArray() {
    return this.#ids.map((id) => this.#like([id], this));
  }

  /** @param {unknown} [by] */
  index(by) {
    const [id] = this.#ids;
    if (id === undefined) return -1;
    if (by === undefined) return walk(this.#page, id, 'previous').length;
    if (typeof by === 'string') return dom.find(this.#page.doc, [ROOT], by).indexOf(id);
    return by instanceof Selection || elements().selectionOf(by) ? this.#ids.indexOf(this.#nodesOf(by)[0]) : -1;
  }

  /** @param {(at: number, element: unknown) => void} work */
  each(work) {
    needFunction(work, 'each');
    const { elementOf } = elements();
    const ids = this.#ids;
    for (let at = 0; at < ids.length; at++) work(at, elementOf(this.#page, ids[at]));
    return this;
  }

  /**
   * As in k6, the result leaves out the elements for which the function throws.
   * @param {Condition} work
   */
  map(work) {
    needFunction(work, 'map');
    const results = [];
    for (let at = 0; at < this.#ids.length; at++) {
      try {
        results.push(work(at, this.#like([this.#ids[at]])));
      } catch (error) {
        host.log(2, `map() skipped an element because its function threw: ${error}`);
      }
    }
    return results;
  }

  /**
   * @param {string} name
   * @param {unknown} [otherwise]
   * @returns {any}
   */
  attr(name, otherwise) {
    if (this.#ids.length === 0) return otherwise;
    return dom.attribute(this.#page.doc, this.#ids[0], String(name)) ?? otherwise;
  }

  /** @param {string} [key] */
  data(key) {
    if (this.#ids.length === 0) return undefined;
    return values().data(this.#page, this.#ids[0], key === undefined ? key : String(key));
  }

  text() {
    return dom.text(this.#page.doc, this.#ids);
  }

  html() {
    return this.#ids.length === 0 ? '' : dom.inner(this.#page.doc, this.#ids[0]);
  }

  val() {
    return this.#ids.length === 0 ? undefined : values().fieldValue(this.#page, this.#ids[0]);
  }

  serializeArray() {
    return values().sentFields(this.#page, this.#ids);
  }

  serializeObject() {
    return Object.fromEntries(this.serializeArray().map(({ name, value }) => [name, value]));
  }

  serialize() {
    const fields = Object.entries(this.serializeObject()).filter(([, value]) => value !== undefined);
    return require('../http/body.js').form(Object.fromEntries(fields));
  }
}

/**
 * @param {string} text
 * @param {string} url Base for the URLs in attributes, or ''.
 */
const parse = (text, url) => new Selection({ doc: dom.parse(text), url }, [ROOT]);

module.exports = { Selection, parse };
