// MCP servers of the official SDK: /mcp responds with events, /json with JSON, and /stateless has no sessions.
const { randomUUID } = require('node:crypto');
const { createServer } = require('node:http');
const { McpServer } = require('@modelcontextprotocol/sdk/server/mcp.js');
const { StreamableHTTPServerTransport } = require('@modelcontextprotocol/sdk/server/streamableHttp.js');
const { z } = require('zod');
const { listen, log } = require('./logged.cjs');

const sessions = new Map();

async function open(path) {
  const server = new McpServer({ name: 'shop', version: '1.0.0' }, { capabilities: { logging: {} } });
  const tool = (name, inputSchema, run) =>
    server.registerTool(name, { inputSchema }, async (values, extra) => {
      log('called', name);
      await extra.sendNotification({ method: 'notifications/message', params: { level: 'info', data: 'working' } });
      return { content: [{ type: 'text', text: String(run(values, extra)) }] };
    });
  tool('add', { a: z.number(), b: z.number() }, ({ a, b }) => a + b);
  tool('search', { query: z.string() }, ({ query }) => `found ${query}`);
  tool('forget', {}, (_, { sessionId }) => sessions.delete(sessionId));
  tool('broken', {}, () => {
    throw new Error('the index is gone');
  });
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: path === '/stateless' ? undefined : randomUUID,
    enableJsonResponse: path === '/json',
    onsessioninitialized: (id) => (log('opened'), void sessions.set(id, transport)),
    onsessionclosed: (id) => (log('closed'), void sessions.delete(id)),
  });
  await server.connect(transport);
  return transport;
}

const http = createServer(async (request, response) => {
  const id = request.headers['mcp-session-id'];
  const refuse = (status, message) => {
    log('refused', status);
    response.writeHead(status, { 'content-type': 'application/json' });
    response.end(JSON.stringify({ jsonrpc: '2.0', id: null, error: { code: -32001, message } }));
  };
  if (request.headers.authorization === 'Bearer bad') return refuse(401, 'wrong token');
  if (id && !sessions.has(id)) return refuse(404, 'Session not found');
  await (sessions.get(id) ?? (await open(request.url))).handleRequest(request, response);
});
listen(http);
