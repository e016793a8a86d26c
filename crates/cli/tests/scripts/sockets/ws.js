import ws from 'k6/ws';
import { check } from 'k6';
export const options = { thresholds: { checks: ['rate==1'], ws_msgs_sent: ['count==2'], ws_msgs_received: ['count==2'], ws_sessions: ['count==2'],
  'ws_msgs_sent{room:a}': ['count==2'], 'ws_msgs_received{room:a}': ['count==2'], 'ws_sessions{status:101}': ['count==1'] } };
export default function () {
  const seen = [];
  const response = ws.connect(`${__ENV.TARGET}/a`, { headers: { 'X-A': 'b' }, tags: { room: 'a' } }, (socket) => {
    socket.on('open', () => { seen.push('open'); socket.ping(); });
    socket.on('pong', () => { seen.push('pong'); socket.send('text'); });
    socket.on('message', (text) => { seen.push(text); socket.sendBinary(new Uint8Array([1, 2]).buffer); });
    socket.on('binaryMessage', (bytes) => { seen.push(bytes.byteLength); socket.setTimeout(() => { seen.push('timer'); socket.close(); }, 20); });
    socket.on('close', () => seen.push('close'));
    socket.on('error', (e) => seen.push(`error ${e.error()}`));
  });
  check(response, { status: (r) => r.status === 101 });
  check(seen, { [`order: ${seen}`]: () => seen.join() === 'open,pong,text,2,timer,close' });
  const refused = ws.connect('ws://127.0.0.1:1/', null, () => seen.push('never'));
  check(refused, { refused: (r) => r.status === 0 && seen.length === 6 });
}
