// The values in which compatibility mode follows xk6-sse and xk6-tcp. `EVENTS` returns the request's body in an event.
import sse from 'k6/x/sse';
import { Socket } from 'k6/x/tcp';

const log = (text) => console.log(`@@${text}@@`);

export default async function () {
  sse.open(__ENV.EVENTS, { method: 'POST', body: ' hi ' }, (client) => {
    client.on('event', ({ data }) => log(data.replaceAll('\n', '|')));
  });

  const [hostname, port] = __ENV.TARGET.split(':');
  const socket = new Socket();
  const received = new Promise((done) => socket.on('data', done));
  await socket.connect(port, hostname);
  await socket.write('one\n');
  const bytes = await received;
  socket.destroy();

  log(JSON.stringify(bytes).startsWith('[') ? 'array' : 'object');
  log(bytes.map((byte) => String.fromCharCode(byte))[0]);
}
