// Visits to the demo shop, under each kind of load.
import http from 'k6/http';
import { check, group, sleep } from 'k6';
import { Trend } from 'k6/metrics';

const shop = `${__ENV.TARGET}/shop`;
const orderTime = new Trend('order_time', true);

export const options = {
  scenarios: {
    rate: { executor: 'constant-arrival-rate', exec: 'visit', rate: 300, preAllocatedVUs: 50, duration: '6s' },
    think: { executor: 'constant-vus', exec: 'browse', vus: 300, duration: '6s' },
    saturated: { executor: 'constant-vus', exec: 'visit', vus: 20, duration: '4s', startTime: '7s' },
  },
  thresholds: { checks: ['rate==1'] },
};

/** @param {number} status */
function hasStatus(status) {
  return (/** @type {{ status: number }} */ response) => response.status === status;
}

export function browse() {
  check(http.get(`${__ENV.TARGET}/bytes/2000`), { 'is found': hasStatus(200) });
  sleep(Math.random());
}

export function visit() {
  const login = http.post(`${shop}/login`, JSON.stringify({ user: `user-${__VU}`, password: 'demo' }));
  const headers = { Authorization: `Bearer ${login.json('token')}`, 'Content-Type': 'application/json' };

  const products = http.get(`${shop}/products`, { headers });
  check(products, { 'is found': hasStatus(200), 'has products': () => products.json().items.length > 0 });
  check(http.get(`${__ENV.TARGET}/json`), { 'is found': hasStatus(200) });

  group('order', () => {
    const body = JSON.stringify({ product: products.json('items.0.id'), quantity: 2 });
    const order = http.post(`${shop}/orders`, body, { headers });
    check(order, { 'is created': hasStatus(201) });
    orderTime.add(order.timings.duration);
  });
}
