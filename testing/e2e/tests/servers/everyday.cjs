// The application of the recipes. It logs each request, and is also a proxy for itself. With
// cert.pem, it has a second port with TLS, and a third that needs a client certificate.
const { createHash, createHmac } = require('node:crypto');
const { existsSync, readFileSync } = require('node:fs');
const { createServer } = require('node:http');
const { createSecureServer } = require('node:http2');
const { buffer } = require('node:stream/consumers');
const { listen, log } = require('./logged.cjs');

const [limitedUntil, exports_] = [new Map(), []];

function answer({ method, headers }, { pathname: path, searchParams: query }, body) {
  if (path === '/limited') {
    const key = query.get('key');
    if (!limitedUntil.has(key)) limitedUntil.set(key, Date.now() + 1000);
    return Date.now() < limitedUntil.get(key) ? [429, {}, { 'retry-after': query.get('wait') ?? '1' }] : [200, {}];
  }
  if (path === '/payments') {
    const signature = createHmac('sha256', 't0ken').update(`${headers['x-time']}.`).update(body).digest('base64');
    return [headers['x-signature'] === signature ? 200 : 401, {}];
  }
  if (path === '/bytes') return [200, Buffer.from([0, 0xff, 0xfe, 0x80])];
  if (path === '/page') return [200, Buffer.from(`<script>window.state = {"cart":{"id":7}};</script>`)];
  if (path === '/items') return [200, query.has('page') ? { items: [{ id: 3 }] } : { items: [{ id: 1 }, { id: 2 }], next: '/items?page=2' }];
  if (path === '/exports') return [202, { id: exports_.push('running'), state: 'running' }];
  if (path.startsWith('/exports/')) return [200, { state: 'done' }];
  if (path === '/login') return [200, { token: `of-${JSON.parse(body).user}` }];
  if (path === '/me') return [headers.authorization?.startsWith('Bearer ') ? 200 : 401, {}];
  return [method === 'POST' ? 201 : 200, {}];
}

async function serve(request, response) {
  const [url, body] = [new URL(request.url, 'http://host'), await buffer(request)];
  const [status, content, headers] = answer(request, url, body);
  const isText = body.length < 200 && !/[^ -~]/.test(body.toString('latin1'));
  const names = [...body.toString('latin1').matchAll(/filename="(.*?)"[^]*?\r\n\r\n(\w*)/g)].map(([, name, start]) => `${name}:${start}`);
  const shown = names.length > 0 ? names : [isText ? body : createHash('md5').update(body).digest('hex')];
  log(...[status, request.method, url.pathname + url.search, ...shown, request.headers.authorization ?? ''].filter((it) => `${it}`));
  response.writeHead(status, { 'content-type': 'application/json', ...headers });
  response.end(Buffer.isBuffer(content) ? content : JSON.stringify(content));
}

const http = createServer(serve);
http.on('connect', (_, socket) => {
  socket.write('HTTP/1.1 200 OK\r\n\r\n');
  http.emit('connection', socket);
});
listen(http);
if (existsSync('cert.pem')) {
  const tls = { cert: readFileSync('cert.pem'), key: readFileSync('key.pem'), allowHTTP1: true };
  listen(createSecureServer(tls, serve), 'TLS on');
  listen(createSecureServer({ ...tls, ca: tls.cert, requestCert: true }, serve), 'mutual on');
}
