import http from 'k6/http';
import { check, group, sleep, fail } from 'k6';
const T = __ENV.TARGET;
export default function () {
  for (const compression of ['gzip', 'deflate', 'br', 'zstd', 'gzip, br']) {
    check(http.post(`${T}/zip`, 'text text text', { compression }), { plain: (r) => r.request.body === 'text text text' });
  }
  http.post(`${T}/announced`, 'text', { compression: 'gzip', headers: { 'Content-Encoding': 'gzip' } });
  http.post(`${T}/spelled`, 'text', { compression: 'gzip,br' });
}
