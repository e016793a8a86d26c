// The values of form fields and of `data-…` attributes.
'use strict';
const { dom } = host;

/** @typedef {import('./nodes.js').Page} Page */

const FIELDS = 'input, select, textarea, keygen';
const UNSENT_TYPES = ['submit', 'button', 'reset', 'image', 'file'];

/** @param {string | undefined} type */
const isCheckable = (type) => type === 'checkbox' || type === 'radio';

/**
 * The value of an option or a button.
 * @param {Page} page
 * @param {number | undefined} id
 */
const valueOrContent = ({ doc }, id) =>
  id === undefined ? '' : (dom.attribute(doc, id, 'value') ?? dom.inner(doc, id));

/**
 * @param {Page} page
 * @param {number} id
 * @returns {string | string[] | undefined}
 */
function fieldValue(page, id) {
  const { doc } = page;
  switch (dom.name(doc, id)) {
    case 'input':
      return dom.attribute(doc, id, 'value') ?? (isCheckable(dom.attribute(doc, id, 'type')) ? 'on' : '');
    case 'button':
      return dom.attribute(doc, id, 'value') ?? '';
    case 'textarea':
      return dom.inner(doc, id);
    case 'option':
      return valueOrContent(page, id);
    case 'select': {
      const selected = dom.find(doc, [id], 'option[selected]');
      if (dom.attribute(doc, id, 'multiple') === undefined) return valueOrContent(page, selected[0]);
      return selected.map((option) => valueOrContent(page, option));
    }
    default:
      return undefined;
  }
}

/**
 * The fields that forms would send. k6 reads `checked="checked"` and `disabled="disabled"`, but no short forms.
 * @param {Page} page
 * @param {number[]} ids Forms or fields.
 */
function sentFields(page, ids) {
  const { doc } = page;
  const fields = dom.filter(doc, ids, 'form').length > 0 ? dom.find(doc, ids, FIELDS) : dom.filter(doc, ids, FIELDS);
  return fields.flatMap((id) => {
    const { name, type, checked, disabled } = Object.fromEntries(dom.attributes(doc, id));
    const isOff = disabled === 'disabled' || (isCheckable(type) && checked !== 'checked');
    return !name || isOff || UNSENT_TYPES.includes(type) ? [] : [{ name, value: fieldValue(page, id) }];
  });
}

/**
 * Converts JSON, and numbers that are written in their shortest decimal form.
 * @param {string | undefined} text
 * @returns {unknown}
 */
function dataValue(text) {
  if (!text || text === 'null' || text === 'undefined') return undefined;
  if (text === 'true' || text === 'false') return text === 'true';
  if (/^-?[\d.]+$/.test(text) && String(Number(text)) === text) return Number(text);
  if (text[0] !== '{' && text[0] !== '[') return text;
  try {
    return JSON.parse(text);
  } catch {
    return text; // It only begins like JSON.
  }
}

/** Words that k6 writes in capitals in the keys of `data()`: `data-user-id` is `userID`. */
const INITIALISMS = new Set(
  `ACL API ASCII CPU CSS DNS EOF ETA GPU GUID HTML HTTP HTTPS ID IP JSON LHS OS QPS RAM RHS RPC SLA SMTP SQL SSH TCP TLS
  TTL UDP UI UID UUID URI URL UTF8 VM XML XMPP XSRF XSS`.split(/\s+/),
);

/** @param {string} word */
const capitalized = (word) =>
  INITIALISMS.has(word.toUpperCase()) ? word.toUpperCase() : word.charAt(0).toUpperCase() + word.slice(1);

/**
 * @param {Page} page
 * @param {number} id
 * @param {string | undefined} key Without one, all values.
 */
function data({ doc }, id, key) {
  if (key !== undefined) {
    const name = key.replace(/(?<=[^A-Z_-])[A-Z]|(?<=[A-Z])[A-Z](?=[a-z])/g, '-$&').replaceAll('_', '-');
    return dataValue(dom.attribute(doc, id, `data-${name.toLowerCase()}`));
  }
  const attributes = dom.attributes(doc, id);
  if (attributes.length === 0) return undefined;
  /** @type {Record<string, unknown>} */
  const all = {};
  for (const [name, text] of attributes) {
    const [, first, rest] = /^data-(?=.)([^-]*)(.*)/.exec(name) ?? [];
    if (first !== undefined) all[first + rest.split(/[-_]/).map(capitalized).join('')] = dataValue(text);
  }
  return all;
}

module.exports = { data, fieldValue, sentFields, valueOrContent };
