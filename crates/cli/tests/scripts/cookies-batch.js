// Parallel requests all add to the same jar, and can use a jar of their own.
import http from 'k6/http';
import { check } from 'k6';
const T = __ENV.TARGET;
export const options = { thresholds: { checks: ['rate==1'] } };
export default async function () {
  const names = (jar) => Object.keys(jar.cookiesForURL(T)).sort().join('');
  // What goes on the wire must not depend on which response comes first.
  const params = { cookies: { b: { value: '0', replace: true }, c: { value: '0', replace: true } } };
  http.get(`${T}/set?a=1`);
  http.batch([`${T}/set?b=2`, `${T}/set?c=3`, `${T}/plain`].map((url) => ({ method: 'GET', url, params })));
  http.get(`${T}/after`);
  const jar = new http.CookieJar();
  jar.set(T, 'x', '1');
  http.batch([['GET', `${T}/set?y=2`, null, { jar }], `${T}/own`]);
  await Promise.all([http.asyncRequest('GET', `${T}/set?z=3`, null, { jar }), http.asyncRequest('GET', `${T}/own`)]);
  check(null, { own: () => names(http.cookieJar()) === 'abc', other: () => names(jar) === 'xyz' });
}
