// The methods that elements have because of their tag.
'use strict';
const forms = require('./forms.js');
const links = require('./links.js');
const media = require('./media.js');
const { choice, content, flags, integers, text, texts, url } = require('./readers.js');
const tables = require('./tables.js');

/** @typedef {import('../element.js').Reader} Reader */

/** @type {Record<string, Record<string, Reader>>} */
const others = {
  title: { text: content },
  meta: { ...texts('content name'), httpEquiv: choice('http-equiv', 'content-type', 'default-style refresh') },
  script: { ...texts('charset crossOrigin type'), ...flags('async defer noModule'), src: url('src'), text: content },
  style: { ...texts('media'), type: (page, id) => text('type')(page, id) || 'text/css' },
  ol: { ...flags('reversed'), ...integers('start'), type: choice('type', '1', 'a A i I') },
  ul: texts('type'),
  li: { ...integers('value'), type: choice('type', '', '1 a A i I disc square circle') },
  del: texts('cite datetime'),
  ins: texts('cite datetime'),
  quote: texts('cite'),
  time: texts('datetime'),
  data: texts('value'),
  pre: texts('name value'),
};

const BY_TAG = new Map(Object.entries({ ...forms, ...links, ...media, ...tables, ...others }));

/**
 * Methods that k6 has only for some tags, or not at all.
 * @type {Record<string, Reader>}
 */
const FOR_ALL = {
  ...texts('action alt content href name placeholder rel src target title type value'),
  ...flags('autofocus checked disabled multiple readonly required selected'),
  text: content,
  innerText: content,
  form: forms.input.form,
  labels: forms.input.labels,
};

module.exports = { BY_TAG, FOR_ALL };
