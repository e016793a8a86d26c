// Prints what gRPC calls give with each parameter of a connection.
import grpc from 'k6/net/grpc';

const client = new grpc.Client();
client.load([], 'shop.proto');
const ca = open('cert.pem');
const say = (name, value) => console.log(`@@${name} ${encodeURIComponent(JSON.stringify(value))}@@`);
const params = { metadata: { 'x-token': 'secret' }, timeout: '20s' };

function connects(address, given) {
  try {
    return client.connect(address, { timeout: '2s', ...given });
  } catch {
    return false;
  }
}

function list(name) {
  const stream = new grpc.Stream(client, 'shop.Store/List');
  return new Promise((done) => {
    stream.on('error', ({ code }) => say(name, code));
    stream.on('end', done);
    stream.write({ id: 300 });
  });
}

export default async function () {
  say('unknown authority', connects(__ENV.SECURE, {}));
  say('own authority', connects(__ENV.SECURE, { tls: { cacerts: [ca] } }));
  say('text of an error', client.invoke('shop.Store/Missing', {}).error.message);
  client.close();
  connects(__ENV.TARGET, { plaintext: true, maxSendSize: 50 });
  say('too large to send', client.invoke('shop.Store/Missing', { name: 'x'.repeat(49) }).status);
  say('small enough', client.invoke('shop.Store/Missing', { name: 'x'.repeat(48) }).status);
  client.close();
  connects(__ENV.TARGET, { plaintext: true, maxReceiveSize: 2 });
  say('too large to receive', client.invoke('shop.Store/Price', { id: 1000 }, params).status);
  await list('too large in a stream');
  client.close();
  say('reflection', connects(__ENV.TARGET, { plaintext: true, reflect: true, reflectMetadata: { a: 'b' } }));
  const stream = new grpc.Stream(client, 'shop.Store/List');
  stream.on('data', ({ id, name, prices, at }) => say('unset fields', [id, name, prices, at === null]));
  stream.write({ id: 1 });
}
