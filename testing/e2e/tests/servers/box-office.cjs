// A box office on Node.js and MySQL. Each environment variable that `setting` reads can plant a bottleneck.

const http = require("node:http");
const mysql = require("mysql2/promise");
const prometheus = require("prom-client");

const setting = (name, fallback = 0) => Number(process.env[name] ?? fallback);
// The time that a query takes on a remote database. Waiting leaves the machine's cores to other cases.
const QUERY_SECONDS = 0.04;

const pool = mysql.createPool({ uri: process.env.DATABASE, connectionLimit: setting("POOL", 30) });
prometheus.collectDefaultMetrics();
const durations = new prometheus.Histogram({ name: "http_request_duration_seconds", help: "Requests", labelNames: ["route"] });
const waiting = new prometheus.Gauge({ name: "db_pool_waiting", help: "Requests without a connection" });
const sessions = [];

async function transaction(work) {
  waiting.inc();
  const connection = await pool.getConnection().finally(() => waiting.dec());
  try {
    await connection.beginTransaction();
    const result = await work(connection);
    await connection.commit();
    return result;
  } finally {
    connection.release();
  }
}

const routes = {
  "/list": () => transaction(async database => {
    sessions.push(Buffer.alloc(setting("LEAK_BYTES"), 1));
    await database.query("SELECT SLEEP(?)", [QUERY_SECONDS]);
    const [shows] = await database.query("SELECT id FROM shows ORDER BY id LIMIT 150");
    // With `execute`, the server prepares the statement.
    const send = setting("PREPARED") ? database.execute : database.query;
    for (const { id } of setting("LOOP") ? shows : []) await send.call(database, "SELECT seats FROM shows WHERE id = ?", [id]);
    return shows;
  }),
  "/search": id => transaction(async database => {
    await database.query("SELECT SLEEP(?)", [QUERY_SECONDS]);
    const [tickets] = await database.query("SELECT id FROM tickets WHERE ?? = ?", [setting("SCAN") ? "unindexed_show" : "show_id", id]);
    return tickets;
  }),
  "/order": id => transaction(async database => {
    await database.query("UPDATE shows SET seats = seats - 1 WHERE id = ?", [setting("HOT_ROW") ? 1 : id]);
    await database.query("SELECT SLEEP(?)", [2.5 * QUERY_SECONDS]);
    return {};
  }),
  "/pay": async () => {
    const until = process.cpuUsage().user + setting("CPU_SECONDS") * 1e6;
    while (process.cpuUsage().user < until) Array.from({ length: 2000 }, Math.random).sort();
    return {};
  },
};

http.createServer(async (request, response) => {
  const url = new URL(request.url, "http://localhost");
  if (url.pathname === "/metrics") return response.end(await prometheus.register.metrics());

  const stop = durations.startTimer({ route: url.pathname });
  try {
    response.end(JSON.stringify(await routes[url.pathname](Number(url.searchParams.get("id")))));
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
  stop();
}).listen(setting("PORT"), "127.0.0.1");
