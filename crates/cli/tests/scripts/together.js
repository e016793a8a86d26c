import http from 'k6/http';
import exec from 'k6/execution';
import { check, sleep } from 'k6';
// More scenarios than many machines have cores, then two whose VUs have the same numbers again.
const one = (startTime) => ({ executor: 'per-vu-iterations', vus: 2, iterations: 1, maxDuration: '2s', gracefulStop: '0s', startTime });
const scenarios = { last: one('3s') };
for (const name of ['a', 'b', 'c', 'd', 'e', 'f']) scenarios[name] = one('0s');
export const options = { scenarios, thresholds: { 'checks{no:such}': ['rate>=0'], checks: ['rate==1'] } };
export function setup() {}
export default function () {
  const since = exec.scenario.startTime;
  sleep(1);
  http.get(`${__ENV.TARGET}/${exec.scenario.name}`);
  check(null, { 'at once': () => Date.now() - since < 1900, 'same numbers': () => exec.scenario.name !== 'last' || __VU <= 12 });
}
