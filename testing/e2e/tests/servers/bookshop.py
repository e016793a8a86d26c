"""A bookshop on Flask and PostgreSQL. Each environment variable that `setting` reads can plant a bottleneck."""

import os
import time
import urllib.request

from flask import Flask, request
from prometheus_client import Gauge, Histogram
from prometheus_flask_exporter import PrometheusMetrics
from psycopg_pool import ConnectionPool


def setting(name, default=0):
    return float(os.environ.get(name, default))


# The time that a query takes on a remote database. Waiting leaves the machine's cores to other cases.
QUERY_SECONDS = 0.04

app = Flask(__name__)
PrometheusMetrics(app, group_by="url_rule")
size = int(setting("POOL", 30))
pool = ConnectionPool(os.environ["DATABASE"], min_size=size, max_size=size, open=True)
Gauge("db_pool_waiting", "Requests without a connection").set_function(lambda: pool.get_stats()["requests_waiting"])
calls = Histogram("http_client_request_duration_seconds", "Outgoing requests", ["server_address"])
sessions = []


@app.get("/list")
def list_books():
    sessions.append(b"x" * int(setting("LEAK_BYTES")))
    with pool.connection() as database:
        database.execute("SELECT pg_sleep(%s)", [QUERY_SECONDS])
        books = database.execute("SELECT id, title FROM books ORDER BY id LIMIT 150").fetchall()
        for book, _ in books if setting("LOOP") else []:
            database.execute("SELECT copies FROM books WHERE id = %s", [book])
    return books


@app.get("/search")
def search():
    with pool.connection() as database:
        database.execute("SELECT pg_sleep(%s)", [QUERY_SECONDS * setting("SEARCH_FACTOR", 1)])
        column = "unindexed_book" if setting("SCAN") else "book"
        return database.execute(f"SELECT id FROM ratings WHERE {column} = %s", [int(request.args["id"])]).fetchall()


@app.get("/order")
def order():
    book = 1 if setting("HOT_ROW") else int(request.args["id"])
    with pool.connection() as database:
        database.execute("UPDATE books SET copies = copies - 1 WHERE id = %s", [book])
        database.execute("SELECT pg_sleep(%s)", [2.5 * QUERY_SECONDS])
    return {}


@app.get("/pay")
def pay():
    busy_until = time.thread_time() + setting("CPU_SECONDS")
    while time.thread_time() < busy_until:
        pass
    with calls.labels("bank").time(), urllib.request.urlopen(os.environ["BANK"], timeout=30) as response:
        return response.read()
