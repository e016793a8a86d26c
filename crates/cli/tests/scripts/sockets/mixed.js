// One VU with a WebSocket, a gRPC stream, gRPC calls, and a request: none waits for another.
import { check } from 'k6';
import { WebSocket } from 'k6/experimental/websockets';
import http from 'k6/http';
import grpc from 'k6/net/grpc';

const client = new grpc.Client();
client.load([], 'shop.proto');
export const options = { thresholds: { checks: ['rate==1'], ws_msgs_received: ['count==20'] } };

export default async function () {
  client.connect(__ENV.TARGET, { plaintext: true });
  let isAnswered = false;
  const slow = http.asyncRequest('GET', `http://${__ENV.WEB}/delay/4000`).then(() => (isAnswered = true));

  // Each message of one kind waits for a message of the other.
  const socket = new WebSocket(`ws://${__ENV.WEB}/`);
  const stream = new grpc.Stream(client, 'shop.Store/Swap');
  const rounds = new Promise((done) => {
    socket.onopen = () => socket.send('1');
    socket.onmessage = ({ data }) => stream.write({ id: Number(data) });
    stream.on('data', ({ id }) => {
      if (-id < 20) return socket.send(String(1 - id));
      socket.close();
      stream.end();
      return done();
    });
  });
  await rounds;
  check(isAnswered, { 'messages do not wait for a request': (it) => !it });

  // The server answers only when three calls have arrived.
  const message = {};
  const meet = (id) => client.asyncInvoke('shop.Store/Meet', Object.assign(message, { id }));
  const ids = (await Promise.all([1, 2, 3].map(meet))).map((response) => response.message?.id);
  check(ids.join(), { 'calls overlap, each with its own message': (it) => it === '1,2,3' });
  await slow;
}
