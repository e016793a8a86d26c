'use strict';
const { form, printed } = require('../http/body.js');
const http = require('../http/index.js');
const { parseHTML } = require('./index.js');
const { dom } = host;

const absolute = (response, path) => {
  const parts = dom.join(response.url, path);
  if (!parts) throw new Error(`invalid URL ${path}`);
  return parts;
};
const html = function (response, selector) {
  const all = parseHTML(response.body ?? '');
  return selector === undefined ? all : all.find(selector);
};
const clickLink = function (response, { selector = 'a[href]', params } = {}) {
  const link = html(response, selector).first();
  if (link.size() === 0) throw new Error(`cannot click a link: nothing on ${response.url} matches "${selector}"`);
  return http.get(absolute(response, link.attr('href')), params);
};
const submitForm = function (response, { formSelector = 'form', submitSelector = '[type="submit"]', fields = {}, params } = {}) {
  // As in k6: the fields of all forms that the selector finds.
  const forms = html(response, formSelector);
  if (forms.size() === 0) throw new Error(`cannot submit a form: nothing on ${response.url} matches "${formSelector}"`);
  const values = forms.serializeObject();
  for (const name in values) values[name] = printed(values[name]);
  const button = forms.find(submitSelector).first();
  if (button.attr('name')) values[button.attr('name')] = button.val() ?? '';
  Object.assign(values, fields);
  const url = absolute(response, forms.attr('action') || response.url);
  const method = (forms.attr('method') || 'get').toUpperCase();
  if (method !== 'GET') return http.request(method, url, values, params);
  const query = form(values);
  return http.get(query ? `${url.split('?')[0]}?${query}` : url, params);
};

module.exports = { html, clickLink, submitForm };
