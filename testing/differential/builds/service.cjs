// A service whose every route derives a key, and so needs nothing but CPU time.
// Its arguments are its port, and the factors by which `/list`, `/search` and `/order` work longer.

const { pbkdf2Sync } = require("node:crypto");
const http = require("node:http");

const ROUNDS = { "/list": 6_000, "/search": 8_000, "/order": 10_000 };
const [port, ...factors] = process.argv.slice(2).map(Number);

http.createServer((request, response) => {
  const factor = factors[Object.keys(ROUNDS).indexOf(request.url)];
  response.end(pbkdf2Sync("password", "salt", Math.round(ROUNDS[request.url] * factor), 32, "sha256"));
}).listen(port, "127.0.0.1");
