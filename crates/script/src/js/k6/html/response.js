// The methods of responses that read the body as HTML.
'use strict';
const { parse } = require('./selection.js');

/** @typedef {{ url: string, body: string | ArrayBuffer | null | undefined }} Response */

/**
 * @param {Response} response
 * @param {unknown} [selector]
 */
function html({ url, body }, selector) {
  if (body === null || body === undefined) {
    throw new Error('cannot read the response as HTML: it has no body, because the request failed or discarded it');
  }
  const all = parse(typeof body === 'string' ? body : host.text(body), url);
  return selector === undefined ? all : all.find(String(selector));
}

/**
 * @param {Response} response
 * @param {string} target
 * @param {string} [query] Replaces that of the target.
 */
function absolute(response, target, query) {
  const { format, resolve } = require('./reference.js');
  const url = resolve(response.url, target);
  if (!url) throw new Error(`invalid URL ${JSON.stringify(target)} on ${response.url}`);
  return format(query === undefined ? url : { ...url, query: query || undefined });
}

/**
 * @param {Response} response
 * @param {{ selector?: string, params?: any }} [args]
 * @returns {unknown}
 */
function clickLink(response, { selector = 'a[href]', params } = {}) {
  const link = html(response, selector);
  if (link.size() === 0) throw new Error(`cannot click a link: nothing on ${response.url} matches "${selector}"`);
  const target = link.attr('href');
  if (target === undefined) throw new Error(`cannot click a link: "${selector}" on ${response.url} has no href`);
  return require('../http/index.js').get(absolute(response, target), params);
}

/**
 * @param {Response} response
 * @param {{ formSelector?: string, submitSelector?: string, fields?: object, params?: any }} [args]
 * @returns {unknown}
 */
function submitForm(response, { formSelector = 'form', submitSelector = '[type="submit"]', fields, params } = {}) {
  const http = require('../http/index.js');
  const { form, printed } = require('../http/body.js');
  // As in k6: the fields of all forms that the selector finds.
  const forms = html(response, formSelector);
  if (forms.size() === 0) throw new Error(`cannot submit a form: nothing on ${response.url} matches "${formSelector}"`);
  const method = forms.attr('method', 'get').toUpperCase() || 'GET';
  const action = forms.attr('action', '');

  /** @type {Record<string, unknown>} */
  const values = forms.serializeObject();
  const button = forms.find(String(submitSelector));
  const [name, value] = [button.attr('name'), button.val()];
  if (name !== undefined && value !== undefined) values[name] = value;

  // k6 sends each field once: a list becomes `a,b` in a query, and the options of a select `[a b]` in a body.
  if (method === 'GET') {
    const texts = Object.entries({ ...values, ...fields }).map(([key, one]) => [key, String(one)]);
    return http.get(absolute(response, action, form(Object.fromEntries(texts))), params);
  }
  for (const key in values) values[key] = printed(values[key]);
  return http.request(method, absolute(response, action), { ...values, ...fields }, params);
}

module.exports = { clickLink, html, submitForm };
