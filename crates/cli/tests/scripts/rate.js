import http from 'k6/http';
import { check, group, sleep, fail } from 'k6';
const T = __ENV.TARGET;
export const options = { scenarios: { a: { executor: 'constant-arrival-rate', rate: 2, timeUnit: '1s', duration: '1400ms', preAllocatedVUs: 5 } }, thresholds: { iterations: ['count==3'] } };
export default function () { http.get(`${T}/rate`); }
