// Arguments whose meaning is plain, but that k6 converts or refuses. `hyperscale k6` does the same.
import { check } from 'k6';
import crypto from 'k6/crypto';
import http from 'k6/http';

const T = __ENV.TARGET;
const attempt = (work) => {
  try {
    return work();
  } catch {
    return 'threw';
  }
};
const early = attempt(() => check(1, { early: true }));

export default function () {
  const results = [
    () => http.get(`${T}/header`, { headers: { 'X-Key': __ENV.MISSING } }).status,
    () => http.get(`${T}/tag`, { tags: { team: null } }).status,
    () => http.get(`${T}/timeout`, { timeout: undefined }).status,
    () => http.post(`${T}/number`, 42).status,
    () => [http.get(undefined).body, http.get('http://127.0.0.1:undefined/').error_code],
    () => check(1, { tagged: true }, { team: undefined }),
    () => crypto.sha256('a'),
  ];
  http.post(`${T}/results`, JSON.stringify([early, ...results.map(attempt)]));
}

export const handleSummary = () => ({ 'bytes.bin': new Uint8Array([0, 255]).buffer });
