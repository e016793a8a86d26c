// An iteration changes a builtin. No other VU sees that.
import { sleep } from 'k6';
import http from 'k6/http';

export const options = { scenarios: { all: { executor: 'per-vu-iterations', vus: 4, iterations: 1 } } };

export default function () {
  const mine = __VU;
  const clock = Date;
  clock['now'] = () => mine;
  sleep(0.1);
  http.get(`${__ENV.TARGET}/${__VU}/${Date.now()}`);
}
