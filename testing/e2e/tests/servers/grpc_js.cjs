// A server of shop.proto on grpc-js, with reflection, and an endpoint for OAuth tokens.
const { createServer } = require('node:http');
const grpc = require('@grpc/grpc-js');
const { loadSync } = require('@grpc/proto-loader');
const { ReflectionService } = require('@grpc/reflection');
const { listen, log } = require('./logged.cjs');

const definition = loadSync('shop.proto', { longs: String, defaults: true });
const server = new grpc.Server();
server.addService(grpc.loadPackageDefinition(definition).shop.S.service, {
  Get({ request, metadata }, reply) {
    log('get', ...metadata.get('authorization'));
    reply(null, { replyText: `hi ${request.userName}`, n: request.n, at: { seconds: 1 } });
  },
  Watch(call) {
    log('watch');
    [1, 2, 3].forEach((n) => call.write({ n }));
    call.end();
  },
  Fail(call) {
    log('fail');
    call.emit('error', { code: grpc.status.UNAUTHENTICATED, details: 'who are you' });
  },
});
new ReflectionService(definition).addToServer(server);
server.bindAsync('127.0.0.1:0', grpc.ServerCredentials.createInsecure(), (error, port) => {
  if (error) throw error;
  console.log('listening on', port);
});
const tokens = createServer((request, response) => {
  log('token');
  response.setHeader('content-type', 'application/json');
  response.end(JSON.stringify({ access_token: 'issued', token_type: 'Bearer', expires_in: 3600 }));
});
listen(tokens, 'tokens on');
