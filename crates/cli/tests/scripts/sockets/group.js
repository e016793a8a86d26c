// A WebSocket belongs to the group in which it was created, although it connects later.
import { group } from 'k6';
import { WebSocket } from 'k6/experimental/websockets';
export const options = { thresholds: { 'ws_sessions{group:::chat}': ['count==1'] } };
export default () => group('chat', () => {
  const socket = new WebSocket(__ENV.TARGET);
  socket.onopen = () => socket.close();
});
