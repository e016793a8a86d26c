import http from 'k6/http';
import { Rate } from 'k6/metrics';
import { FormData } from 'https://jslib.k6.io/formdata/0.0.2/index.js';
import pyroscope from 'https://jslib.k6.io/http-instrumentation-pyroscope/1.0.2/index.js';
import tempo from 'https://jslib.k6.io/http-instrumentation-tempo/1.0.1/index.js';
import { Get, Httpx, Post, Request } from 'https://jslib.k6.io/httpx/0.1.0/index.js';
import { expecting, same, throws } from './lib/same.js';

const T = __ENV.TARGET;
const errors = new Rate('errors');
export const options = {
  thresholds: { ...expecting(14), errors: ['rate==0.25'], 'http_reqs{name:/users/${}}': ['count==2'] },
};

const sent = ({ request: { method, url, body, headers } }) =>
  [method, url.replace(T, ''), body, headers['X-A'], headers['X-B']].join(' ').trim();

async function sessions() {
  const session = new Httpx({ baseURL: T, headers: { 'X-A': '1' }, errorMetric: errors });
  same('own headers', sent(session.post('/a', 'text', { headers: { 'X-B': '2' } })), 'POST /a text 1 2');
  const request = new Request('PUT', http.url`/users/${7}`, { body: 'x' }).addHeader('X-A', '3');
  same('a request object', sent(session.execute(request)), 'PUT /users/7 x 3');
  session.clearHeader('X-A');
  session.addHeaders({ 'X-B': '4' });
  const requests = [new Get('/b', { headers: { 'X-A': '5' } }), new Post('/c', { body: 'y' }), ['PATCH', '/d', 'z']];
  const responses = session.batch(requests, { headers: { 'X-A': '6' } });
  same('batch', responses.map(sent), ['GET /b  5 4', 'POST /c y 6 4', 'PATCH /d z 6 4']);
  same('asynchronous', sent(await session.asyncDelete(http.url`/users/${8}`)), 'DELETE /users/8   4');
  session.get(`${T}/status/404`, null, { expect: ({ status }) => status === 404 });
  session.get('/status/500');
  same('last request', [session.lastRequest.responseObject.status, session.lastRequestChainDuration >= 0], [500, true]);
  same('invalid method', throws(() => session.request('get', '/')), true);
}

function forms() {
  const form = Object.assign(FormData(), { boundary: 'B' });
  form.append('a', 'é');
  form.append('a', http.file(new Uint8Array([0, 255]).buffer, 'x"y', 'image/png'));
  form.append('b', { data: [65] });
  const head = '--B\r\nContent-Disposition: form-data; name=';
  same('multipart body', String.fromCharCode(...new Uint8Array(form.body())), [
    `${head}"a"\r\nContent-Type: text/plain\r\n\r\n\xe9`,
    `${head}"a"; filename="x%22y"\r\nContent-Type: image/png\r\n\r\n\x00\xff`,
    `${head}"b"\r\nContent-Type: application/octet-stream\r\n\r\nA`,
    '--B--\r\n',
  ].join('\r\n'));
  same('parts', [form.parts.map(({ field }) => field), form instanceof FormData], [['a', 'a', 'b'], true]);
  same('a missing value', throws(() => form.append('a')), true);
}

function instruments() {
  const { headers } = new tempo.Client({ propagator: 'jaeger', sampling: 0 }).get(T).request;
  same('jaeger', /^dc0718[\da-f]{26}:[\da-f]{8}:0:0$/.test(headers['Uber-Trace-Id']), true);
  const invalid = [{}, { propagator: 'w3c', sampling: 2 }];
  same('invalid tracing', invalid.map((given) => throws(() => new tempo.Client(given))), [true, true]);
  const client = new pyroscope.Client((url, body) => ({ 'X-A': body }));
  same('generated headers', sent(client.post(`${T}/e`, 'b', { headers: { 'X-A': 'a' } })), 'POST /e b a,b');
  tempo.instrumentHTTP({ propagator: 'w3c' });
  pyroscope.instrumentHTTP();
  const added = ({ request }) => ['Traceparent', 'Baggage'].every((name) => name in request.headers);
  same('both instruments', added(http.get(T)), true);
  same('instruments in sessions', added(new Httpx().get(T)), true);
}

export default async function () {
  await sessions();
  forms();
  instruments();
}
