// hyperscale target &
// hyperscale run examples/k6/shop.js
import http from 'k6/http';
import { check, group, sleep } from 'k6';
import { Trend } from 'k6/metrics';
import { randomIntBetween } from 'https://jslib.k6.io/k6-utils/1.4.0/index.js';

const BASE = __ENV.BASE_URL || 'http://127.0.0.1:8080';
const checkout = new Trend('checkout_time', true);

export const options = {
  ext: { hyperscale: { likeK6: true } }, // The behavior of k6, with every command.
  scenarios: {
    browse: { executor: 'ramping-vus', startVUs: 1, stages: [{ duration: '5s', target: 10 }, { duration: '5s', target: 0 }] },
    buy: { executor: 'constant-arrival-rate', exec: 'buy', rate: 5, duration: '10s', preAllocatedVUs: 10 },
  },
  thresholds: {
    http_req_failed: ['rate<0.01'],
    'http_req_duration{scenario:buy}': ['p(95)<500'],
    checkout_time: ['avg<1000'],
  },
};

// Runs once in the whole test, however many machines take part.
export function setup() {
  const res = http.post(`${BASE}/echo`, JSON.stringify({ token: 'abc' }), { headers: { 'Content-Type': 'application/json' } });
  return { token: res.json('token') };
}

export default function () {
  const res = http.get(`${BASE}/json/${randomIntBetween(1, 100)}`);
  check(res, { 'status is 200': (r) => r.status === 200 });
  sleep(0.5);
}

export function buy(data) {
  group('checkout', () => {
    const res = http.post(`${BASE}/echo`, { item: 7 }, { headers: { Authorization: `Bearer ${data.token}` } });
    checkout.add(res.timings.duration);
  });
}
