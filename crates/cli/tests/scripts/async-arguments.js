// A request is what its arguments and the tags were at the call. A failure rejects its promise.
import http from 'k6/http';
import exec from 'k6/execution';
import { check, group } from 'k6';

const T = __ENV.TARGET;
export const options = {
  thresholds: { checks: ['rate==1'], 'http_reqs{who:ann}': ['count==1'], 'http_reqs{group:::in}': ['count==2'] },
};

export default async function () {
  const [params, body, calls] = [{ headers: {} }, new Uint8Array(1), []];
  group('in', () => {
    for (const user of ['ann', 'bob']) {
      params.headers['X-User'] = exec.vu.tags.who = user;
      body[0] = user.charCodeAt(0);
      calls.push(http.asyncRequest('POST', `${T}/user`, body.slice().buffer, params));
    }
  });
  await Promise.all(calls);

  const late = () => http.asyncRequest('GET', `${T}/slow/3000`, null, { timeout: 1000, throw: true });
  const all = await Promise.allSettled([late(), http.asyncRequest('GET', `${T}/fine`)]);
  check(all.map(({ status }) => status).join(), { 'only the failure rejects': (it) => it === 'rejected,fulfilled' });

  http.asyncRequest('GET', `${T}/slow/200`);
  throw new Error('a request that is open still ends');
}
