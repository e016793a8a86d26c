// Timers and requests settle in the order of their ends, and neither waits for the other.
import http from 'k6/http';
import { check, sleep } from 'k6';

const get = (ms) => http.asyncRequest('GET', `${__ENV.TARGET}/slow/${ms}`);
const wait = (ms) => new Promise((done) => setTimeout(done, ms));
export const options = { thresholds: { checks: ['rate==1'] } };

export default async function () {
  const order = [];
  const note = (name, promise) => promise.then(() => order.push(name));
  const chain = async () => {
    for (let step = 0; step < 3; step++) await get(1);
  };
  await Promise.all([note('slow', get(4000)), note('timer', wait(2000)), note('chain', chain())]);
  check(order.join(), { 'in the order of their ends': (all) => all === 'chain,timer,slow' });

  const race = Promise.race([get(1).then((response) => response.timings.duration), wait(1500)]);
  sleep(1.6);
  check(await race, { 'a request ends while the VU sleeps': (took) => took < 1500 });
}
