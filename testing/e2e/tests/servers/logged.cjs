// What the servers in Node.js share: a log with a line for each event, and a free port.
const { appendFileSync, writeFileSync } = require('node:fs');

writeFileSync('events.log', '', { flag: 'a' });
exports.log = (...words) => appendFileSync('events.log', `${words.join(' ')}\n`);
exports.listen = (server, name = 'listening on') => server.listen(0, '127.0.0.1', () => console.log(name, server.address().port));
