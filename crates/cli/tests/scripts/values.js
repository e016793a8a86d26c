// Values that k6 converts, and results of its own functions as arguments.
import http from 'k6/http';
import { Counter } from 'k6/metrics';

const T = __ENV.TARGET;
const { add } = new Counter('passed_on');
const say = (name, value) => http.get(`${T}/${name}?${encodeURIComponent(JSON.stringify(value))}`);

export function setup() {
  http.get(`${T}/set?session=abc`);
  return { cookies: http.cookieJar().cookiesForURL(T), none: undefined, day: new Date(0), list: [undefined] };
}

export default function (data) {
  say('data', [data.none, 'none' in data, data.day, data.list]);
  http.get(`${T}/session`, { cookies: data.cookies });
  http.get(`${T}/cookie`, { cookies: { a: { Value: 'x y;"z"' }, skipped: null } });
  http.get(`${T}/header`, { headers: { 'X-Null': null, 'X-List': [1, 2] }, compression: 'gzip' });
  http.post(`${T}/form`, { small: 0.00001, large: 1234567.5, whole: 12345678901, yes: true });
  for (const path of ['[a](b)%2F', '[object Object]%2F!é', 'a|b?c=[d]|']) http.get(`${T}/${path}`);
  for (const mistake of [() => http.post(`${T}/list`, [1]), () => http.get(T, { responseType: 'json' })]) {
    const { status, error, request } = mistake();
    say('mistake', [status, error !== '', request]);
  }
  say('batch', http.batch([`${T}/first`, ['GET', T, null, { timeout: 'soon' }], `${T}/last`]).map((it) => it?.status));
  say('added', [add('2'), add('0'), add([]), add(false)]);
  say('time', new Date(2020, 1, 3, 14, 5, 6).toLocaleString());
  throw null;
}
