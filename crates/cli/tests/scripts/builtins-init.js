// Init code changes builtins in ways that only running it shows. No VU sees the changes of another.
import { sleep } from 'k6';
import http from 'k6/http';

export const options = { scenarios: { all: { executor: 'per-vu-iterations', vus: 4, iterations: 1 } } };
const [math, list, mine] = [Math, Array.prototype, __VU];
math.random = () => mine;
Reflect.defineProperty(list, 'owner', { get: () => mine });

export default function () {
  sleep(0.1);
  http.get(`${__ENV.TARGET}/${__VU}/${Math.random()}/${[].owner}`);
}
