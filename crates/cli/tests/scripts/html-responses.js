import http from 'k6/http';
import { attempt, record } from './lib/record.js';

const T = __ENV.TARGET;
const FIELDS = `<input name=u value="a b"><textarea name=t>1 < 2</textarea><select name=m multiple><option selected>x
  <option selected>y</select><button type=submit name=first>1</button><input type=submit id=b name=second value=2>`;

function page(body) {
  const response = http.get(`${T}/folder/page?old=1`);
  response.body = body;
  return response;
}

export default function () {
  const params = { headers: { 'X-A': 'b' } };
  for (const href of ['next', '../up/./x', '?q=1', '#top', '', '/a b/é', `${T}/whole#part`, '/broken%zz']) {
    record(`click ${href}`, attempt(() => page(`<a href="${href}">link</a>`).clickLink().status));
  }
  for (const form of ['', 'action=""', 'action="sent?a=1#top"', 'method=post', 'method=Put action=/put']) {
    const response = page(`<form ${form}>${FIELDS}</form>`);
    response.submitForm();
    response.submitForm({ submitSelector: '#b', fields: { u: 5, list: ['a', 'b'] }, params });
  }
  page('<form action="/empty?a=1"></form>').submitForm();
  record('no link', attempt(() => page('<p>').clickLink()));
  record('no href', attempt(() => page('<p>').clickLink({ selector: 'p' })));
  record('no form', attempt(() => page('<p>').submitForm()));
  record('no body', attempt(() => http.get(`${T}/html`, { responseType: 'none' }).html()));
  record('selector', http.get(`${T}/html`).html('li').text());
  record('url', http.get(`${T}/html`).html('li').url);
}
