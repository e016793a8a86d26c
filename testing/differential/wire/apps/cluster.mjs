// The pages of the suite, in four Node.js processes. Usage: node cluster.mjs HOST PORT
import cluster from 'node:cluster';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import process from 'node:process';
import { setTimeout } from 'node:timers';

const PROCESSES = 4;
const DELAY_MILLISECONDS = new Map([['/slow', 300], ['/hang', 2500]]);

function startProcesses() {
  let listening = 0;
  cluster.on('listening', () => {
    listening += 1;
    if (listening === PROCESSES) writeFileSync('ready', '');
  });
  for (let started = 0; started < PROCESSES; started += 1) cluster.fork();
}

function serve() {
  const server = createServer((request, response) => {
    const [path] = String(request.url).split('?');
    response.statusCode = path === '/error' ? 500 : 200;
    response.setHeader('x-replica', process.pid);
    if (path === '/close') response.setHeader('connection', 'close');

    request.resume();
    request.on('end', () => setTimeout(() => response.end('ok'), DELAY_MILLISECONDS.get(path) ?? 0));
  });
  server.listen(Number(process.argv[3]), process.argv[2]);
}

if (cluster.isPrimary) startProcesses();
else serve();
