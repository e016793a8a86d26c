// A service whose every route derives a key, and so needs nothing but CPU time.
// Its arguments are its port, and the factors by which `/list`, `/search` and `/order` work longer.

const { pbkdf2Sync } = require("node:crypto");
const http = require("node:http");

const [port, list, search, order] = process.argv.slice(2).map(Number);
const rounds = new Map([["/list", 6_000 * list], ["/search", 8_000 * search], ["/order", 10_000 * order]]);

http.createServer((request, response) => {
  response.end(pbkdf2Sync("password", "salt", Math.round(rounds.get(request.url ?? "") ?? 1), 32, "sha256"));
}).listen(port, "127.0.0.1");
