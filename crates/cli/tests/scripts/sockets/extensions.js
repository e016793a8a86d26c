// TCP, server-sent events, and the modules of protocols, against `hyperscale target`.
import plugin from 'hyperscale/plugin';
import udp from 'hyperscale/udp';
import { check, group } from 'k6';
import sse from 'k6/x/sse';
import tcp, { Socket } from 'k6/x/tcp';

const [hostname, port] = __ENV.TARGET.split(':');
const echo = plugin.with({ run: '../../../../../examples/plugins/echo.py' });
const text = (bytes) => String.fromCharCode(...bytes);
const same = (name, found, wanted) => check(0, { [name]: JSON.stringify(found) === JSON.stringify(wanted) }) || console.log(name, found);
const thrown = (work) => {
  try {
    return work();
  } catch (error) {
    return error.message;
  }
};

export const options = {
  thresholds: { checks: ['rate==1'], tcp_sockets: ['count==1'], tcp_writes: ['count==2'], sse_event: ['count>=4'], http_req_failed: ['rate==0'],
    udp_call_failed: ['rate==0'], udp_call_duration: ['min>0'], 'data_sent{group:::udp}': ['count==4'] },
};

async function socket() {
  const [seen, one] = [[], new Socket()];
  const closed = new Promise((done) => one.on('close', done));
  one.on('connect', () => seen.push(one.ready_state, one.remote_port === Number(port)));
  one.on('data', (bytes) => (seen.push(text(bytes)) < 4 ? one.write('74776f0a', { encoding: 'hex' }) : one.setTimeout(20)));
  one.on('timeout', () => one.destroy());
  await one.connect(port, hostname);
  await one.write('one\n');
  await closed;
  same('socket', [...seen, one.bytes_read, one.connected], ['open', true, 'one\n', 'two\n', 8, false]);
  same('closed socket', await one.write('x').catch((error) => error.message), 'the TCP socket is not connected');

  const old = tcp.connect(__ENV.TARGET);
  tcp.writeLn(old, 'three');
  same('blocking', [text(tcp.read(old, 2)), text(tcp.read(old, 99))], ['th', 'ree\n']);
  tcp.close(old);
}

function events() {
  const seen = [];
  const whole = sse.open(`http://${__ENV.TARGET}/events/2`, (client) => {
    client.on('open', () => seen.push('open'));
    client.on('event', ({ data }) => seen.push(data));
  });
  same('events', [whole.status, whole.error, seen.length, seen[0], seen.at(-1)], [200, '', 4, 'open', '[DONE]']);
  let count = 0;
  const cut = sse.open(`http://${__ENV.TARGET}/events/100000`, {}, (client) => client.on('event', () => ++count && client.close()));
  same('closed stream', [cut.status, cut.error, count], [200, '', 1]);
}

async function protocols() {
  const step = { to: __ENV.TARGET, send: 'ping', reply: true };
  same('udp', [group('udp', () => udp.call(step).body), (await udp.asyncCall(step)).body], ['ping', 'ping']);
  same('unknown key', thrown(() => udp.call({ ...step, sned: 1 })).split(':')[0], 'udp has no key `sned`');
  same('plug-in', echo.call({ call: { to: __ENV.TARGET, say: 'hello' } }).json().heard, 'hello');
}

export default async function () {
  await socket();
  events();
  await protocols();
}
