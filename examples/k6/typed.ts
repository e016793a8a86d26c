// hyperscale run examples/k6/typed.ts -u 5 -d 10s
import http from 'k6/http';
import { check } from 'k6';
import { Options } from 'k6/options';
import { SharedArray } from 'k6/data';
import { scenario } from 'k6/execution';

interface User { name: string }

const users = new SharedArray<User>('users', () => JSON.parse(open('./users.json')));

export const options: Options = {
  vus: 2,
  duration: '5s',
  thresholds: { checks: ['rate>0.99'] },
  ext: { hyperscale: { likeK6: true } },
};

export default function (): void {
  // Iterations have unique numbers over all machines.
  const user = users[scenario.iterationInTest % users.length];
  const res = http.get(`${__ENV.BASE_URL || 'http://127.0.0.1:8080'}/json/${user.name}`);
  check(res, { 'status is 200': (r) => r.status === 200 });
}
