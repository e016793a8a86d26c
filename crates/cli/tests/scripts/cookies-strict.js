// Under `hyperscale k6`, jars have Go's rules, not those of a browser.
import http from 'k6/http';

const T = __ENV.TARGET;

export default function () {
  const jar = http.cookieJar();
  const seen = ['list=a,b', 'path=a\\b', 'a(b=1'].map((cookie) => Object.keys(http.get(`${T}/set?${cookie}`).cookies));
  jar.set(T, 'json', '{"a":1}');
  jar.set(T, 'name', 'Zoë');
  jar.set(T, '', 'nameless');
  jar.set(T, 'secure', '1', { secure: true });
  jar.set(T, 'stays', '1', { path: '/' });
  jar.delete(`${T}/shop/cart`, 'stays');
  seen.push(Object.entries(jar.cookiesForURL(T)).sort(), Object.keys(http.get(`${T}/sent`).request.cookies).sort());
  http.post(`${T}/seen`, JSON.stringify(seen));
}
