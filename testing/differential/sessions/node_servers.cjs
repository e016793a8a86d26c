// `node_servers.cjs PROTOCOL PORT PASSWORDS` serves one protocol, and appends each call to the file `arrivals`.
// A call belongs to the user who opened its session.
const { randomUUID } = require('node:crypto');
const { appendFileSync } = require('node:fs');
const { createServer } = require('node:http');
const { createRequire } = require('node:module');

/**
 * @typedef {import('node:http').IncomingMessage} HttpRequest
 * @typedef {import('node:events').EventEmitter} Emitter
 * @typedef {{ token?: string }} Payload
 * @typedef {{ label: string }} Call
 */

// The libraries are found through `NODE_PATH`.
const load = createRequire(__filename);
const [protocol, port, passwords] = process.argv.slice(2);
const http = createServer();

/**
 * Returns the user of a token such as `ann.secret`, unless the password is wrong.
 * @param {HttpRequest} request
 * @param {Payload} [payload]
 * @returns {string | undefined}
 */
function userOf({ headers }, payload) {
  const token = payload?.token ?? headers['x-api-key'] ?? headers.authorization?.replace('Bearer ', '');
  const [user, password = ''] = String(token).split('.');
  return JSON.parse(passwords)[user] === password ? user : undefined;
}

/**
 * @param {string | undefined} user
 * @param {string} label
 */
function record(user, label) {
  appendFileSync('arrivals', `${user} ${label}\n`);
}

function serveEvents() {
  http.on('request', (request, response) => {
    const user = userOf(request);
    if (!user) return response.writeHead(401).end();

    record(user, String(request.url).slice(1));
    response.writeHead(200, { 'content-type': 'text/event-stream' }).end('data: recorded\n\n');
  });
}

function serveWebSocket() {
  /** @typedef {Emitter & { send(text: string): void }} Socket */
  const { WebSocketServer } = load('ws');
  const verifyClient = (/** @type {{ req: HttpRequest }} */ { req }) => Boolean(userOf(req));
  const server = new WebSocketServer({ server: http, verifyClient });

  server.on('connection', (/** @type {Socket} */ socket, /** @type {HttpRequest} */ request) => {
    socket.on('error', console.error);
    socket.on('message', (label) => {
      record(userOf(request), String(label));
      socket.send(String(label));
    });
  });
}

function serveSocketIo() {
  /** @typedef {Emitter & { request: HttpRequest, handshake: { auth: Payload } }} Socket */
  const { Server } = load('socket.io');

  new Server(http).use((/** @type {Socket} */ socket, /** @type {(error?: Error) => void} */ next) => {
    const user = userOf(socket.request, socket.handshake.auth);
    if (!user) return next(new Error('wrong token'));

    socket.on('record', (label, acknowledge) => {
      record(user, label);
      acknowledge(label);
    });
    next();
  });
}

function serveGraphQl() {
  /** @typedef {{ extra: { request: HttpRequest }, connectionParams?: Payload }} Session */
  const { buildSchema } = load('graphql');
  const { useServer } = load('graphql-ws/use/ws');
  const { WebSocketServer } = load('ws');

  const schema = buildSchema('type Query { ok: Boolean } type Subscription { record(label: String): String }');
  const context = (/** @type {Session} */ session) => userOf(session.extra.request, session.connectionParams);
  const onConnect = (/** @type {Session} */ session) => Boolean(context(session));
  const subscription = {
    async *record(/** @type {Call} */ { label }, /** @type {string} */ user) {
      record(user, label);
      yield { record: label };
    },
  };
  useServer({ schema, context, onConnect, roots: { subscription } }, new WebSocketServer({ server: http }));
}

function serveMcp() {
  const { McpServer } = load('@modelcontextprotocol/sdk/server/mcp.js');
  const { StreamableHTTPServerTransport } = load('@modelcontextprotocol/sdk/server/streamableHttp.js');
  const { z } = load('zod');
  const sessions = new Map();

  /** @param {string} user */
  async function openSession(user) {
    const server = new McpServer({ name: 'shop', version: '1.0.0' });
    server.registerTool('record', { inputSchema: { label: z.string() } }, (/** @type {Call} */ { label }) => {
      record(user, label);
      return { content: [] };
    });

    const id = randomUUID();
    const transport = new StreamableHTTPServerTransport({ sessionIdGenerator: () => id });
    sessions.set(id, transport);
    await server.connect(transport);
    return transport;
  }

  http.on('request', async (request, response) => {
    const user = userOf(request);
    if (!user) return response.writeHead(401).end();

    const id = request.headers['mcp-session-id'];
    const transport = id ? sessions.get(id) : await openSession(user);
    if (!transport) return response.writeHead(404).end();
    await transport.handleRequest(request, response);
  });
}

/** @type {Record<string, () => void>} */
const servers = {
  events: serveEvents,
  websocket: serveWebSocket,
  socketio: serveSocketIo,
  graphql: serveGraphQl,
  mcp: serveMcp,
};
servers[protocol]();
http.listen(Number(port), '127.0.0.1');
