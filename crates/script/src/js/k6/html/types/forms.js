// Forms and their fields.
'use strict';
const { elementOf, elementsOf } = require('../element.js');
const { ROOT, ancestor } = require('../nodes.js');
const { format, resolve } = require('../reference.js');
const { valueOrContent } = require('../values.js');
const { choice, content, descendants, flag, flags, integer, integers, position, text, texts, url } =
  require('./readers.js');
const { dom } = host;

/** @typedef {import('../element.js').Reader} Reader */
/** @typedef {import('../nodes.js').Page} Page */

const CONTROLS = 'input, select, button, textarea';
const URL_ENCODED = 'application/x-www-form-urlencoded';
const OTHER_ENCODINGS = ['multipart/form-data', 'text/plain'];
const INPUT_TYPES =
  'button checkbox color date datetime-local email file hidden image month number password radio range reset search ' +
  'submit tel time url week';
const TYPES_WITHOUT_LIST = ['hidden', 'checkbox', 'radio', 'file', 'button'];

/**
 * The elements of the document with a tag and a value of an attribute.
 * @param {Page} page
 * @param {string} tag
 * @param {string} name
 * @param {string | undefined} value
 */
const withAttribute = ({ doc }, tag, name, value) =>
  value ? dom.find(doc, [ROOT], `${tag}[${name}]`).filter((id) => dom.attribute(doc, id, name) === value) : [];

/**
 * @param {Page} page
 * @param {number} id
 * @returns {number | undefined}
 */
const formOf = (page, id) =>
  ancestor(page, id, 'form') ?? withAttribute(page, '', 'id', dom.attribute(page.doc, id, 'form'))[0];

/** @type {Reader} */
const form = (page, id) => elementOf(page, formOf(page, id));

/** @type {Reader} */
function labels(page, id) {
  const around = ancestor(page, id, 'label');
  const named = withAttribute(page, 'label', 'for', dom.attribute(page.doc, id, 'id'));
  return elementsOf(page, around === undefined ? named : [...new Set([around, ...named])]);
}

/**
 * A setting of the form, which a field can override with the attribute `form…`.
 * @param {string} name
 * @param {(value: string | undefined, page: Page) => unknown} convert
 * @returns {Reader}
 */
const setting = (name, convert) => (page, id) => {
  const owner = formOf(page, id);
  const inherited = owner === undefined ? undefined : dom.attribute(page.doc, owner, name);
  return convert(dom.attribute(page.doc, id, `form${name}`) ?? inherited, page);
};

/** @param {string | undefined} value */
const methodOf = (value) => (value?.toLowerCase() === 'post' ? 'post' : 'get');

/** @type {Record<string, Reader>} */
const submitter = {
  ...texts('accessKey name'),
  ...flags('autofocus disabled'),
  ...integers('tabIndex'),
  form,
  labels,
  formAction: setting('action', (action = '', page) => {
    const resolved = page.url && action && resolve(page.url, action);
    return resolved ? format(resolved) : action || page.url;
  }),
  formEnctype: setting('enctype', (value = '') => (OTHER_ENCODINGS.includes(value) ? value : URL_ENCODED)),
  formMethod: setting('method', methodOf),
  formNoValidate: setting('novalidate', (value) => value !== undefined),
  formTarget: setting('target', (value) => value ?? ''),
};

/**
 * @param {Page} page
 * @param {number} id
 * @param {string} name
 */
function amount({ doc }, id, name) {
  const value = dom.attribute(doc, id, name) ?? '';
  return /^\+?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(value) ? Number(value) : undefined;
}

/**
 * @param {number} otherwise
 * @returns {Reader}
 */
const progress = (otherwise) => (page, id) => {
  const value = amount(page, id, 'value');
  return value === undefined ? otherwise : value / (amount(page, id, 'max') ?? 1);
};

/**
 * @param {Page} page
 * @param {number} id
 */
const firstSelected = ({ doc }, id) => dom.find(doc, [id], 'option[selected]')[0];

/** @type {Reader} */
const areaValue = (page, id) => dom.attribute(page.doc, id, 'value') ?? content(page, id);

const autocomplete = choice('autocomplete', 'on', 'off');
const enctype = choice('enctype', URL_ENCODED, OTHER_ENCODINGS.join(' '));
const [isDisabled, isMultiple] = [flag('disabled'), flag('multiple')];

/** @type {Record<string, Record<string, Reader>>} */
module.exports = {
  form: {
    ...texts('name target'),
    ...flags('noValidate'),
    acceptCharset: text('accept-charset'),
    action: url('action'),
    autocomplete,
    enctype,
    encoding: enctype,
    method: ({ doc }, id) => methodOf(dom.attribute(doc, id, 'method')),
    elements: descendants(`${CONTROLS}, fieldset`),
    length: ({ doc }, id) => dom.find(doc, [id], `${CONTROLS}, fieldset`).length,
  },
  button: { ...submitter, type: choice('type', 'submit', 'button menu reset'), value: valueOrContent },
  input: {
    ...submitter,
    ...texts('accept alt dirName height max min pattern placeholder step value width'),
    ...flags('checked multiple readonly required'),
    ...integers('size'),
    autocomplete,
    defaultChecked: flag('checked'),
    defaultValue: text('value'),
    maxLength: integer('maxlength', -1),
    src: url('src'),
    type: choice('type', 'text', INPUT_TYPES),
    list(page, id) {
      if (TYPES_WITHOUT_LIST.includes(dom.attribute(page.doc, id, 'type') ?? '')) return undefined;
      return elementOf(page, withAttribute(page, 'datalist', 'id', dom.attribute(page.doc, id, 'list'))[0]);
    },
  },
  textarea: {
    ...texts('accessKey placeholder'),
    ...flags('readOnly required'),
    ...integers('cols maxLength rows tabIndex'),
    autocapitalize: choice('autocapitalize', 'sentences', 'none off characters words'),
    autocomplete,
    wrap: choice('wrap', 'soft', 'hard off'),
    form,
    labels,
    type: () => 'textarea',
    value: areaValue,
    defaultValue: text('value'),
    length: ({ doc }, id) => host.bytes(dom.attribute(doc, id, 'value') ?? '').byteLength,
  },
  select: {
    ...texts('name'),
    ...flags('autofocus disabled multiple required'),
    ...integers('tabIndex'),
    form,
    labels,
    options: descendants('option'),
    length: ({ doc }, id) => dom.find(doc, [id], 'option').length,
    selectedOptions: descendants('option[selected]'),
    selectedIndex: (page, id) => dom.find(page.doc, [id], 'option').indexOf(firstSelected(page, id)),
    size: (page, id) => (isMultiple(page, id) ? 4 : 1),
    type: (page, id) => (isMultiple(page, id) ? 'select-multiple' : 'select'),
    value: (page, id) => valueOrContent(page, firstSelected(page, id)),
  },
  option: {
    selected: flag('selected'),
    defaultSelected: flag('selected'),
    disabled: (page, id) => isDisabled(page, id) || ancestor(page, id, 'optgroup[disabled]') !== undefined,
    form: (page, id) => form(page, ancestor(page, id, 'select') ?? id),
    index: position('select, datalist', 'option', 0),
    label: (page, id) => dom.attribute(page.doc, id, 'label') ?? content(page, id),
    text: content,
    value: valueOrContent,
  },
  optgroup: { ...texts('label'), ...flags('disabled') },
  datalist: { options: descendants('option') },
  fieldset: {
    ...texts('name'),
    ...flags('disabled'),
    form,
    elements: descendants(CONTROLS),
    type: () => 'fieldset',
    validity: () => undefined,
  },
  legend: { ...texts('accessKey'), form },
  label: {
    form,
    htmlFor: text('for'),
    control: (page, id) => elementOf(page, withAttribute(page, '', 'id', dom.attribute(page.doc, id, 'for'))[0]),
  },
  keygen: {
    ...texts('challenge name'),
    ...flags('autofocus disabled'),
    form,
    labels,
    keytype: choice('keytype', 'RSA', 'DSA EC'),
    type: () => 'keygen',
  },
  output: {
    ...texts('name'),
    form,
    labels,
    htmlFor: text('for'),
    type: () => 'output',
    value: content,
    defaultValue: content,
  },
  meter: { ...integers('high low max min optimum'), labels, value: (page, id) => amount(page, id, 'value') ?? 0 },
  progress: { labels, max: (page, id) => amount(page, id, 'max') ?? 1, value: progress(0), position: progress(-1) },
  object: {
    ...texts('height name type useMap width'),
    ...flags('typeMustMatch'),
    ...integers('tabIndex'),
    data: url('data'),
    form,
  },
};
