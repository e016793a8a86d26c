// An HTTP/2 server with low limits. It writes a line to access.log for each request that it answers.
import { appendFileSync } from 'node:fs';
import { createServer } from 'node:http2';

const STREAMS_MAX = 3;
const REQUESTS_MAX = 20;

const server = createServer({ settings: { maxConcurrentStreams: STREAMS_MAX }, maxSessionRejectedStreams: 1000, maxSessionInvalidFrames: 1000 });
server.on('session', (/** @type {import('node:http2').ServerHttp2Session} */ session) => {
  let requests = 0;
  session.on('stream', (stream, headers) => {
    stream.on('error', (/** @type {Error} */ error) => console.error(error.message));
    // Node.js can corrupt its heap if a session is closed within this event.
    if (++requests === REQUESTS_MAX) setImmediate(() => session.close());
    const status = headers[':path'] === '/small' ? 413 : 200;
    const answer = () => {
      appendFileSync('access.log', `${headers[':method']} ${headers[':path']} ${status}\n`);
      stream.respond({ ':status': status });
      // Node.js counts a stream with an unread body against the limit even after it is closed, and
      // would then reset a new stream that the protocol allows.
      stream.end('ok', () => status === 413 && stream.destroy());
    };
    if (status === 413) answer();
    else stream.resume().on('end', answer);
  });
});
server.listen(0, '127.0.0.1', () => {
  console.log('listening on', /** @type {import('node:net').AddressInfo} */ (server.address()).port);
});
