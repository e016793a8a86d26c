// A chat on Socket.IO. Under /strict/, a client that misses a heartbeat is dropped at once.
const { createServer } = require('node:http');
const { Server } = require('socket.io');
const { listen, log } = require('./logged.cjs');

const http = createServer();
for (const [path, pingTimeout] of [['/socket.io/', 60_000], ['/second/', 60_000], ['/strict/', 300]]) {
  const io = new Server(http, { path, pingInterval: 100, pingTimeout, destroyUpgrade: false });
  io.on('connection', (socket) => socket.on('where', (ack) => ack('main', socket.handshake.headers.authorization ?? null)));
  const chat = io.of('/chat');
  chat.use((socket, next) => {
    if (socket.handshake.auth.token && socket.handshake.auth.token !== 'bad') return next();
    log('refused');
    next(new Error('wrong token'));
  });
  chat.on('connection', (socket) => {
    log('connected');
    socket.conn.once('heartbeat', () => log('heartbeat'));
    socket.on('disconnect', (reason) => log('gone:', reason));
    socket.on('where', (ack) => ack('chat'));
    socket.on('say', (message, ack) => {
      log('said');
      chat.emit('message', message);
      ack?.({ ok: true });
    });
    socket.on('size', (ack) => ack(chat.sockets.size));
    socket.on('ignore', () => {
      log('ignored');
      socket.emit('notice', 'busy');
    });
    socket.on('kick', () => socket.disconnect());
    socket.on('cut', () => socket.conn.transport.socket.terminate());
  });
}
listen(http);
