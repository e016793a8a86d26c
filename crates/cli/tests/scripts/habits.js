// What ordinary scripts rely on without knowing it.
import http from 'k6/http';
import ws from 'k6/ws';
import crypto from 'k6/crypto';
import { b64decode } from 'k6/encoding';
import { parseHTML } from 'k6/html';
import { check, fail, group, sleep } from 'k6';
const T = __ENV.TARGET;
export const options = {
  userAgent: 'habits',
  thresholds: {
    checks: ['rate==1'],
    'http_req_duration{name:late}': ['min>100'],
    'http_reqs{url:late}': ['count==1'],
    'http_reqs{group:::later}': ['count==1'],
  },
};
const thrown = (work) => {
  try { work(); } catch (error) { return error; }
};
export function setup() {}
export default async function (data) {
  const res = http.get(T);
  res.json().token = 'changed';
  res.headers.Mine = '1';
  res.status = 299;
  const [bytes, hasher] = [new Uint8Array([97]), crypto.createHash('md5')];
  hasher.update(bytes.buffer);
  bytes[0] = 98;
  check(null, {
    'no data': () => data === undefined,
    'the URL is as written': () => res.url === T,
    'changes stay': () => res.json().token === 'changed' && res.headers.Mine === '1' && res.status === 299,
    'a timeout takes time': () => http.get(`${T}/slow/5000`, { timeout: '1000', tags: { name: 'late' } }).timings.duration > 100,
    'fail() throws an error': () => thrown(() => fail('why')).message === 'why',
    'one request can throw': () => !!thrown(() => http.get('http://127.0.0.1:1', { throw: true })),
    'no content is null': () => http.head(`${T}/status/204`).body === null,
    'a hasher copies': () => hasher.digest('hex') === crypto.md5('a', 'hex'),
    'nothing decodes to nothing': () => b64decode(undefined, 'std', 's') === '',
    ':contains() ignores case': () => parseHTML('<p>Two').find('p:contains(two)').size() === 1,
  });
  http.batch([{ method: 'post', url: `${T}/upper`, body: 'sent' }, { method: 'GET', url: `${T}/get`, body: 'dropped' }]);

  http.get(`${T}/sign-in?session=1`, { cookies: { own: '1' } });
  http.get(`${T}/sign-in?session=2`, { headers: { Cookie: 'own=2' } });
  // The server refuses the upgrade, but sees the cookies.
  thrown(() => ws.connect(`${T.replace('http', 'ws')}/socket`, () => {}));

  let later, calls = 0;
  group('later', () => { later = http.asyncRequest('GET', `${T}/later`); });
  await later;
  const timer = setInterval(() => calls++ === 0 && sleep(0.5), 20);
  await new Promise((resolve) => setTimeout(resolve, 600));
  clearInterval(timer);
  check(calls, { 'intervals do not catch up': () => calls < 15 });
}
