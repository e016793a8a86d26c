"""A service with a connection pool, on a free port. Arguments: the token of its metrics, the size of the pool, and the
milliseconds for which a request holds a connection.

`/orders` waits for a connection and says so in `Server-Timing`; `/ping` needs none. `/limited` allows 100 requests per
second. `/traces` lists the `traceparent` and the wait of each order.
"""

import asyncio
import socket
import sys
import time
from typing import Annotated

import uvicorn
from fastapi import FastAPI, Header, HTTPException, Response
from prometheus_client import CONTENT_TYPE_LATEST, Counter, Gauge, Histogram, generate_latest

TOKEN, SIZE, HOLD = sys.argv[1], int(sys.argv[2]), float(sys.argv[3]) / 1000
app = FastAPI()
free_at, allowed_at, traces = [0.0] * SIZE, [0.0], []
waiting = Gauge("pool_waiting", "Requests that wait for a connection")
waited = Histogram("pool_wait_seconds", "Wait for a connection")
served = Counter("orders", "Orders")


@app.get("/orders")
async def orders(response: Response, traceparent: Annotated[str, Header()] = ""):
    # Connections are booked by the clock, so that late timers do not lower the limit.
    now = time.monotonic()
    wait = max(0.0, min(free_at) - now)
    free_at[free_at.index(min(free_at))] = now + wait + HOLD
    with waiting.track_inprogress():
        await asyncio.sleep(wait)
    await asyncio.sleep(now + wait + HOLD - time.monotonic())
    waited.observe(wait)
    served.inc()
    traces.append([traceparent, wait * 1000])
    response.headers["server-timing"] = f'pool;desc="wait, then use";dur={wait * 1000:.3f}, db;dur={HOLD * 1000}'
    return {}


@app.get("/ping")
async def ping():
    return {}


@app.get("/limited")
async def limited():
    now = time.monotonic()
    if allowed_at[0] > now + 0.2:
        raise HTTPException(429)
    allowed_at[0] = max(allowed_at[0], now) + 0.01
    return {}


@app.get("/traces")
async def all_traces():
    return traces


@app.get("/metrics")
async def metrics(authorization: Annotated[str, Header()] = ""):
    if authorization != f"Bearer {TOKEN}":
        raise HTTPException(401)
    return Response(generate_latest(), media_type=CONTENT_TYPE_LATEST)


listener = socket.create_server(("127.0.0.1", 0), backlog=2000)
listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
print("listening on", listener.getsockname()[1], flush=True)
uvicorn.Server(uvicorn.Config(app, log_level="critical")).run(sockets=[listener])
