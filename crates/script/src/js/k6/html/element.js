// A node of any kind, with a read-only part of the DOM's interface. Properties are methods, as in k6.
'use strict';
const { KIND, ROOT, above, isElement, walk } = require('./nodes.js');
const { Selection } = require('./selection.js');
const { dom } = host;

/** @typedef {import('./nodes.js').Page} Page */
/** @typedef {(page: Page, id: number) => unknown} Reader Computes the result of a method without arguments. */

/** @type {Record<string, string>} */
const NAMESPACES = {
  '': 'http://www.w3.org/1999/xhtml',
  svg: 'http://www.w3.org/2000/svg',
  math: 'http://www.w3.org/1998/Math/MathML',
};
/** Elements of SVG and MathML whose children are HTML. */
const HTML_INSIDE = ['foreignObject', 'desc', 'title', 'mi', 'mo', 'mn', 'ms', 'mtext'];
const NODE_NAMES = { [KIND.text]: '#text', [KIND.comment]: '#comment', [KIND.document]: '#document' };

class Attribute {
  /**
   * @param {Element} owner
   * @param {string} name
   * @param {string} value
   */
  constructor(owner, name, value) {
    this.owner_element = owner;
    this.name = name;
    this.value = value;
  }

  localName() {
    return this.name;
  }

  prefix() {
    return '';
  }

  namespaceURI() {
    return NAMESPACES[''];
  }
}

class Element {
  #page;
  #id;

  /**
   * @param {Page} page
   * @param {number} id
   */
  constructor(page, id) {
    this.#page = page;
    this.#id = id;
  }

  /**
   * Adds methods to a type of elements.
   * @param {typeof Element} Type
   * @param {Record<string, Reader>} readers
   */
  static define(Type, readers) {
    for (const [name, read] of Object.entries(readers)) {
      /** @this {Element} */
      const value = function () {
        return read(this.#page, this.#id);
      };
      Object.defineProperty(Type.prototype, name, { value, writable: true, configurable: true });
    }
  }

  /** @param {string} selector */
  #find(selector) {
    return dom.find(this.#page.doc, [this.#id], String(selector));
  }

  selection() {
    return new Selection(this.#page, [this.#id]);
  }

  /** @param {string} name */
  getAttribute(name) {
    return dom.attribute(this.#page.doc, this.#id, String(name));
  }

  /** @param {string} name */
  hasAttribute(name) {
    return this.getAttribute(name) !== undefined;
  }

  /** @param {string} name */
  getAttributeNode(name) {
    const value = this.getAttribute(name);
    return value === undefined ? undefined : new Attribute(this, name, value);
  }

  attributes() {
    const pairs = dom.attributes(this.#page.doc, this.#id);
    return Object.fromEntries(pairs.map(([name, value]) => [name, new Attribute(this, name, value)]));
  }

  /** @param {unknown} other */
  isSameNode(other) {
    return other instanceof Element && other.#page === this.#page && other.#id === this.#id;
  }

  /**
   * As in k6, only the contents count.
   * @param {unknown} other
   */
  isEqualNode(other) {
    return other instanceof Element && other.selection().html() === this.selection().html();
  }

  /** @param {unknown} other */
  contains(other) {
    return other instanceof Element && other.#page === this.#page && above(this.#page, other.#id).includes(this.#id);
  }

  /** @param {string} selector */
  matches(selector) {
    return this.selection().is(String(selector));
  }

  /** @param {string} selector */
  querySelector(selector) {
    return elementOf(this.#page, this.#find(selector)[0]);
  }

  /** @param {string} selector */
  querySelectorAll(selector) {
    return elementsOf(this.#page, this.#find(selector));
  }

  /** @param {string} name */
  getElementsByClassName(name) {
    return this.querySelectorAll(`.${name}`);
  }

  /** @param {string} name */
  getElementsByTagName(name) {
    return this.querySelectorAll(name);
  }
}

/**
 * Only tags with methods of their own have an entry, so that pages cannot make it grow.
 * @type {Map<string, typeof Element>}
 */
const typesByTag = new Map();
/** @type {Map<string, Record<string, Reader>> | undefined} */
let readersByTag;

/** @param {string} tag */
function typeOf(tag) {
  readersByTag ??= host.forAllVus(() => {
    const { BY_TAG, FOR_ALL } = require('./types/index.js');
    Element.define(Element, FOR_ALL);
    return BY_TAG;
  });
  const readers = readersByTag.get(tag);
  if (!readers) return Element;
  return host.forAllVus(() => {
    const Type = class extends Element {};
    Element.define(Type, readers);
    typesByTag.set(tag, Type);
    return Type;
  });
}

/**
 * @param {Page} page
 * @param {number | undefined} id
 * @returns {Element | undefined}
 */
function elementOf(page, id) {
  if (id === undefined) return undefined;
  const tag = dom.name(page.doc, id);
  return new (typesByTag.get(tag) ?? typeOf(tag))(page, id);
}

/**
 * @param {Page} page
 * @param {number[]} ids
 */
const elementsOf = (page, ids) => ids.map((id) => elementOf(page, id));

/**
 * @param {unknown} value
 * @returns {Selection | undefined}
 */
const selectionOf = (value) => (value instanceof Element ? value.selection() : undefined);

/** @type {Reader} */
function nodeName({ doc }, id) {
  const kind = dom.kind(doc, id);
  return kind === KIND.doctype ? dom.data(doc, id) : (NODE_NAMES[kind] ?? dom.name(doc, id));
}

/**
 * @param {Page} page
 * @param {number} id
 */
function namespaceOf(page, id) {
  if (!isElement(page, id)) return '';
  const names = [id, ...walk(page, id, 'parent')].map((one) => dom.name(page.doc, one));
  const border = names.find((name, at) => name === 'svg' || name === 'math' || (at > 0 && HTML_INSIDE.includes(name)));
  return border === 'svg' || border === 'math' ? border : '';
}

Element.define(Element, {
  nodeName,
  nodeType: ({ doc }, id) => dom.kind(doc, id),
  // k6 gives the text content, which is empty for a comment.
  nodeValue: ({ doc }, id) => ([KIND.text, KIND.comment].includes(dom.kind(doc, id)) ? dom.text(doc, [id]) : undefined),
  /** @type {Reader} */
  toString: (page, id) => `[object ${isElement(page, id) ? 'html.Node' : nodeName(page, id)}]`,
  textContent: ({ doc }, id) => dom.text(doc, [id]),
  innerHTML: ({ doc }, id) => dom.inner(doc, id),
  namespaceURI: (page, id) => NAMESPACES[namespaceOf(page, id)],
  isDefaultNamespace: (page, id) => namespaceOf(page, id) === '',

  hasAttributes: ({ doc }, id) => dom.attributes(doc, id).length > 0,
  id: ({ doc }, id) => dom.attribute(doc, id, 'id') ?? '',
  lang: ({ doc }, id) => dom.attribute(doc, id, 'lang'),
  className: ({ doc }, id) => dom.attribute(doc, id, 'class'),
  classList: ({ doc }, id) => dom.attribute(doc, id, 'class')?.match(/\S+/g)?.slice() ?? [],

  ownerDocument: (page) => elementOf(page, ROOT),
  parentNode: (page, id) => elementOf(page, dom.parent(page.doc, id)),
  previousSibling: (page, id) => elementOf(page, dom.previous(page.doc, id)),
  nextSibling: (page, id) => elementOf(page, dom.next(page.doc, id)),
  firstChild: (page, id) => elementOf(page, dom.first(page.doc, id)),
  lastChild: (page, id) => elementOf(page, dom.last(page.doc, id)),
  childNodes: (page, id) => elementsOf(page, dom.children(page.doc, id)),
  hasChildNodes: ({ doc }, id) => dom.first(doc, id) !== undefined,

  parentElement: (page, id) => elementOf(page, walk(page, id, 'parent', 1)[0]),
  previousElementSibling: (page, id) => elementOf(page, walk(page, id, 'previous', 1)[0]),
  nextElementSibling: (page, id) => elementOf(page, walk(page, id, 'next', 1)[0]),
  firstElementChild: (page, id) => elementOf(page, dom.elements(page.doc, id)[0]),
  lastElementChild: (page, id) => elementOf(page, dom.elements(page.doc, id).at(-1)),
  children: (page, id) => elementsOf(page, dom.elements(page.doc, id)),
  childElementCount: ({ doc }, id) => dom.elements(doc, id).length,
});

module.exports = { Element, elementOf, elementsOf, selectionOf };
