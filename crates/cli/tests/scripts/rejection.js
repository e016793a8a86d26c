// A rejection that nothing handles ends its iteration, with all that the iteration waits for.
import http from 'k6/http';

export const options = { iterations: 2 };

export default async function () {
  http.get(`${__ENV.TARGET}/before/${__ITER}`);
  if (__ITER === 0) Promise.reject(new Error('nobody waits for this'));
  const handled = Promise.reject(new Error('this one is handled in time'));
  await Promise.resolve();
  handled.catch(() => {});
  await new Promise((done) => setTimeout(done, 50));
  http.get(`${__ENV.TARGET}/after/${__ITER}`);
}
