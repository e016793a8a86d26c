"""The pages of the suite, for gunicorn (`wsgi`) and uvicorn (`asgi`)."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any

Message = dict[str, Any]

DELAY_SECONDS = {"/slow": 0.3, "/hang": 2.5}


def wsgi(environ: Message, start_response: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    """gunicorn's default worker closes every connection, so `/close` needs no header."""
    path = environ["PATH_INFO"]
    environ["wsgi.input"].read()
    time.sleep(DELAY_SECONDS.get(path, 0))

    start_response("500 Internal Server Error" if path == "/error" else "200 OK", [("Content-Length", "2")])
    return [b"ok"]


async def asgi(
    scope: Message, receive: Callable[[], Awaitable[Message]], send: Callable[[Message], Awaitable[None]]
) -> None:
    if scope["type"] != "http":
        return

    path = scope["path"]
    while (await receive()).get("more_body"):
        pass
    await asyncio.sleep(DELAY_SECONDS.get(path, 0))

    headers = [(b"content-length", b"2")]
    if path == "/close":
        headers.append((b"connection", b"close"))
    await send({"type": "http.response.start", "status": 500 if path == "/error" else 200, "headers": headers})
    await send({"type": "http.response.body", "body": b"ok"})
