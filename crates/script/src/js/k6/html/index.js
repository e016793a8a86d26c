'use strict';
const { form } = require('../http/body.js');
const { dom } = host;

const isThere = (id) => id !== null && id !== undefined;
// A URL taken apart as Go does it: one without a host stays as it is.
const URL_PARTS = /^(?:([a-z][a-z0-9+.-]*):)?(?:\/\/(?:([^:@/?#]*)(?::([^@/?#]*))?@)?([^:/?#]*)(?::(\d*))?)?([^?#]*)(\?[^#]*)?(#.*)?$/i;
const urlOf = (element) => {
  const [, scheme = '', username = '', password = '', hostname = '', port = '', pathname, search = '', hash = ''] = URL_PARTS.exec(element.href()) || Array(9).fill('');
  const host = port ? `${hostname}:${port}` : hostname;
  return { protocol: scheme || ':', username, password, hostname, port, host, pathname, search, hash, origin: host && `${scheme}://${host}` };
};
// Text between elements.
class Text {
  constructor(text) { Object.defineProperty(this, 'text', { value: text }); }
  nodeName() { return '#text'; }
  nodeType() { return 3; }
  nodeValue() { return this.text; }
  textContent() { return this.text; }
}
class Element {
  constructor(doc, id) { Object.defineProperties(this, { doc: { value: doc }, node: { value: id } }); }
  selection() { return new Selection(this.doc, [this.node]); }
  toString() { return this.nodeName() === 'a' ? this.href() : '[object html.Node]'; }

  nodeName() { return this.node === 0 ? '#document' : dom.name(this.doc, this.node); }
  nodeType() { return this.node === 0 ? 9 : 1; }
  nodeValue() { return undefined; }
  textContent() { return dom.text(this.doc, [this.node]); }
  innerText() { return this.textContent(); }
  innerHTML() { return dom.inner(this.doc, this.node); }
  isSameNode(other) { return other instanceof Element && other.doc === this.doc && other.node === this.node; }
  isEqualNode(other) {
    return other instanceof Element && other.nodeName() === this.nodeName() && other.innerHTML() === this.innerHTML() && JSON.stringify(other.attributes()) === JSON.stringify(this.attributes());
  }

  attributes() {
    return Object.fromEntries(dom.attributes(this.doc, this.node).map(([name, value]) => [name, { name, value }]));
  }
  getAttributeNode(name) { return this.attributes()[name]; }
  getAttribute(name) { return this.getAttributeNode(name)?.value; }
  hasAttribute(name) { return this.getAttribute(name) !== undefined; }
  hasAttributes() { return dom.attributes(this.doc, this.node).length > 0; }
  id() { return this.getAttribute('id') ?? ''; }
  className() { return this.getAttribute('class'); }
  classList() { return words(this.className()); }
  lang() { return this.getAttribute('lang'); }

  // Others of the same document.
  one(id) { return isThere(id) ? new Element(this.doc, id) : undefined; }
  find(selector) { return dom.find(this.doc, [this.node], selector).map((id) => this.one(id)); }
  nodes(id) { return dom.children(this.doc, id).map((part) => (dom.kind(this.doc, part) === 3 ? new Text(dom.data(this.doc, part)) : this.one(part))); }
  beside(by, parts) {
    const parent = dom.parent(this.doc, this.node);
    if (!isThere(parent)) return undefined;
    const all = parts ? this.nodes(parent) : dom.elements(this.doc, parent).map((id) => this.one(id));
    return all[all.findIndex((other) => other.node === this.node) + by];
  }
  childNodes() { return this.nodes(this.node); }
  hasChildNodes() { return this.childNodes().length > 0; }
  firstChild() { return this.childNodes()[0]; }
  lastChild() { return this.childNodes().at(-1); }
  children() { return dom.elements(this.doc, this.node).map((id) => this.one(id)); }
  childElementCount() { return this.children().length; }
  firstElementChild() { return this.children()[0]; }
  lastElementChild() { return this.children().at(-1); }
  parentElement() { return this.one(dom.parent(this.doc, this.node)); }
  parentNode() { return this.parentElement(); }
  nextElementSibling() { return this.beside(1, false); }
  previousElementSibling() { return this.beside(-1, false); }
  nextSibling() { return this.beside(1, true); }
  previousSibling() { return this.beside(-1, true); }
  ownerDocument() { return this.one(0); }
  contains(other) { return this.isSameNode(other) || this.find('*').some((one) => one.isSameNode(other)); }
  matches(selector) { return this.selection().is(String(selector)); }
  querySelector(selector) { return this.querySelectorAll(selector)[0]; }
  querySelectorAll(selector) { return this.find(String(selector)); }
  getElementsByClassName(name) { return this.find(`.${name}`); }
  getElementsByTagName(name) { return this.find(String(name)); }

  // Links.
  text() { return this.textContent(); }
  relList() { return words(this.rel()); }

  // Forms and their fields.
  method() { return (this.getAttribute('method') || 'get').toLowerCase(); }
  enctype() { return this.getAttribute('enctype') || 'application/x-www-form-urlencoded'; }
  elements() { return this.find('fieldset, input, select, textarea, button'); }
  length() { return (this.nodeName() === 'select' ? this.options() : this.elements()).length; }
  form() { return this.one(this.selection().closest('form').ids[0]); }
  labels() { return this.id() ? this.ownerDocument().find('label').filter((label) => label.htmlFor() === this.id()) : []; }
  control() { return this.ownerDocument().find('[id]').find((one) => one.id() === this.htmlFor()); }
  type() {
    const [name, type] = [this.nodeName(), this.getAttribute('type')];
    if (name === 'select') return this.multiple() ? 'select-multiple' : 'select';
    if (name === 'textarea' || name === 'fieldset') return name;
    return type || { input: 'text', button: 'submit' }[name] || '';
  }
  value() {
    const [name, value] = [this.nodeName(), this.getAttribute('value')];
    if (name === 'select') return this.selectedOptions()[0]?.value() ?? '';
    if (name === 'textarea') return this.textContent();
    if (name === 'li' || name === 'progress' || name === 'meter') return Number(value) || 0;
    return value ?? (name === 'button' || name === 'option' ? this.innerHTML() : '');
  }
  options() { return this.find('option'); }
  selectedOptions() { return this.options().filter((option) => option.selected()); }
  selectedIndex() { return this.options().findIndex((option) => option.selected()); }
  index() { return this.one(this.selection().closest('select').ids[0])?.options().findIndex((one) => one.isSameNode(this)) ?? 0; }
  label() { return this.getAttribute('label') || this.textContent(); }
}
const words = (text) => (text || '').split(/\s+/).filter((word) => word !== '');
const method = (name, get) => Object.defineProperty(Element.prototype, name, { value: get, writable: true, configurable: true });
for (const part of ['protocol', 'username', 'password', 'hostname', 'port', 'host', 'pathname', 'search', 'hash', 'origin']) {
  method(part, function () { return urlOf(this)[part]; });
}
const texts = { htmlFor: 'for', defaultValue: 'value' };
for (const name of ['href', 'rel', 'target', 'name', 'action', 'src', 'alt', 'title', 'content', 'placeholder', 'htmlFor', 'defaultValue']) {
  method(name, function () { return this.getAttribute(texts[name] || name) ?? ''; });
}
// What a field says goes before what its form says.
for (const part of ['Action', 'Method', 'Enctype', 'Target']) {
  const own = part.toLowerCase();
  method(`form${part}`, function () { return this.getAttribute(`form${own}`) ?? this.form()?.[own]() ?? ''; });
}
const flags = { defaultChecked: 'checked', defaultSelected: 'selected', noValidate: 'novalidate' };
for (const name of ['checked', 'defaultChecked', 'selected', 'defaultSelected', 'disabled', 'multiple', 'readonly', 'required', 'autofocus', 'noValidate']) {
  method(name, function () { return this.hasAttribute(flags[name] || name); });
}
// The value of an attribute `data-…`, as jQuery reads it.
const typed = (text) => {
  if (text === undefined || text === '' || text === 'null') return undefined;
  if (text === 'true' || text === 'false') return text === 'true';
  if (String(Number(text)) === text) return Number(text);
  if (!/^[[{]/.test(text)) return text;
  try {
    return JSON.parse(text);
  } catch (error) {
    return text;
  }
};
const unique = (ids) => [...new Set(ids.filter((id) => id !== null && id !== undefined))].sort((a, b) => a - b);

class Selection {
  constructor(doc, ids) { Object.defineProperties(this, { doc: { value: doc }, ids: { value: ids } }); }
  of(ids) { return new Selection(this.doc, ids); }
  chosen(ids, by) {
    if (by === undefined) return this.of(ids);
    if (typeof by === 'function') return this.of(ids.filter((id, at) => by(at, this.of([id]))));
    if (by instanceof Selection) return this.of(ids.filter((id) => by.ids.includes(id)));
    return this.of(dom.filter(this.doc, ids, String(by)));
  }
  find(selector) { return this.of(dom.find(this.doc, this.ids, String(selector))); }
  filter(by) { return this.chosen(this.ids, by); }
  not(by) { const others = this.chosen(this.ids, by).ids; return this.of(this.ids.filter((id) => !others.includes(id))); }
  is(by) { return this.chosen(this.ids, by).ids.length > 0; }
  has(by) {
    const has = (id) => (by instanceof Selection ? dom.find(this.doc, [id], '*').some((one) => by.ids.includes(one)) : dom.find(this.doc, [id], String(by)).length > 0);
    return this.of(this.ids.filter(has));
  }
  add(by) { return this.of(unique([...this.ids, ...(by instanceof Selection ? by.ids : dom.find(this.doc, [0], String(by)))])); }
  children(by) { return this.chosen(unique(this.ids.flatMap((id) => dom.elements(this.doc, id))), by); }
  contents() { return this.children(); }
  parent(by) { return this.chosen(unique(this.ids.map((id) => dom.parent(this.doc, id))), by); }
  ancestors(id, until) {
    const found = [];
    for (let at = dom.parent(this.doc, id); at !== null && at !== undefined; at = dom.parent(this.doc, at)) {
      if (until !== undefined && this.of([at]).is(until)) break;
      found.push(at);
    }
    return found;
  }
  parents(by) { return this.chosen(unique(this.ids.flatMap((id) => this.ancestors(id))), by); }
  parentsUntil(until, by) { return this.chosen(unique(this.ids.flatMap((id) => this.ancestors(id, until))), by); }
  closest(by) {
    return this.of(unique(this.ids.map((id) => [id, ...this.ancestors(id)].find((one) => this.of([one]).is(by)))));
  }
  beside(id) {
    const parent = dom.parent(this.doc, id);
    const all = parent === null || parent === undefined ? [id] : dom.elements(this.doc, parent);
    return [all, all.indexOf(id)];
  }
  along(pick, by) { return this.chosen(unique(this.ids.flatMap((id) => pick(...this.beside(id)))), by); }
  next(by) { return this.along((all, at) => all.slice(at + 1, at + 2), by); }
  prev(by) { return this.along((all, at) => (at > 0 ? [all[at - 1]] : []), by); }
  nextAll(by) { return this.along((all, at) => all.slice(at + 1), by); }
  prevAll(by) { return this.along((all, at) => all.slice(0, at), by); }
  siblings(by) { return this.along((all, at) => all.filter((_, index) => index !== at), by); }
  until(ids, until) {
    const end = until === undefined ? -1 : ids.findIndex((id) => this.of([id]).is(until));
    return end < 0 ? ids : ids.slice(0, end);
  }
  nextUntil(until, by) { return this.along((all, at) => this.until(all.slice(at + 1), until), by); }
  prevUntil(until, by) { return this.along((all, at) => this.until(all.slice(0, at).reverse(), until), by); }
  eq(at) { const id = this.ids.at(at); return this.of(id === undefined ? [] : [id]); }
  first() { return this.eq(0); }
  last() { return this.eq(-1); }
  slice(start, end) { return this.of(this.ids.slice(start, end)); }
  end() { return this; }
  size() { return this.ids.length; }
  get length() { return this.ids.length; }
  get(at) {
    if (at === undefined) return this.toArray().map((one) => one.get(0));
    const id = this.ids.at(at);
    return id === undefined ? undefined : new Element(this.doc, id);
  }
  toArray() { return this.ids.map((id) => this.of([id])); }
  index(by) {
    if (by === undefined) return this.ids.length === 0 ? -1 : this.beside(this.ids[0])[1];
    return by instanceof Selection ? this.ids.indexOf(by.ids[0]) : dom.find(this.doc, [0], String(by)).indexOf(this.ids[0]);
  }
  each(work) { this.ids.forEach((id, at) => work(at, new Element(this.doc, id))); return this; }
  map(work) { return this.ids.map((id, at) => work(at, this.of([id]))); }
  attr(name, otherwise) {
    if (this.ids.length === 0) return otherwise;
    const found = dom.attributes(this.doc, this.ids[0]).find(([known]) => known === name);
    return found ? found[1] : otherwise;
  }
  data(name) {
    if (name !== undefined) return typed(this.attr(`data-${name.replace(/[A-Z]/g, (c) => `-${c.toLowerCase()}`)}`));
    const pairs = this.ids.length === 0 ? [] : dom.attributes(this.doc, this.ids[0]).filter(([known]) => known.startsWith('data-'));
    return Object.fromEntries(pairs.map(([known, value]) => [known.slice(5).replace(/-(\w)/g, (_, c) => c.toUpperCase()), typed(value)]).filter(([, value]) => value !== undefined));
  }
  text() { return dom.text(this.doc, this.ids); }
  html() { return this.ids.length === 0 ? undefined : dom.inner(this.doc, this.ids[0]); }
  val() {
    if (this.ids.length === 0) return undefined;
    const name = dom.name(this.doc, this.ids[0]);
    if (name === 'textarea') return this.text();
    if (name === 'option') return this.attr('value', this.first().text());
    if (name === 'input') return this.attr('value', ['checkbox', 'radio'].includes(this.attr('type')) ? 'on' : '');
    if (name !== 'select') return this.attr('value');
    const marked = this.first().find('option[selected]');
    if (this.attr('multiple') !== undefined) return marked.toArray().map((one) => one.val());
    return marked.first().val() ?? '';
  }
  serializeArray() {
    const fields = this.is('form') ? this.find('input, select, textarea') : this.filter('input, select, textarea');
    // As in k6, which reads `checked="checked"` and `disabled="disabled"`, but no short forms of them.
    const sent = fields.toArray().filter((field) => {
      const type = field.attr('type');
      const isOff = (type === 'checkbox' || type === 'radio') && field.attr('checked') !== 'checked';
      return field.attr('name') && field.attr('disabled') !== 'disabled' && !isOff && !['submit', 'button', 'image', 'reset', 'file'].includes(type);
    });
    return sent.map((field) => ({ name: field.attr('name'), value: field.val() }));
  }
  serializeObject() { return Object.fromEntries(this.serializeArray().map(({ name, value }) => [name, value])); }
  serialize() { return form(this.serializeObject()); }
}
const parseHTML = (text) => new Selection(dom.parse(String(text)), [0]);

module.exports = { parseHTML, Selection, Element };
