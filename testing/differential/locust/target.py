"""Responds to each request as its path says, often badly."""

from __future__ import annotations

import gzip
import re
import time
import zlib
from urllib.parse import unquote

from ..recording import Connection, Request

JSON = b'{"id": 7, "token": "t-1", "name": "Zo\xc3\xab", "items": [1, 2]}'
DIGEST = 'WWW-Authenticate: Digest realm="r", nonce="n"'


def response(status: str = "200 OK", *fields: str, body: bytes = JSON, kind: str = "application/json") -> bytes:
    lines = [f"HTTP/1.1 {status}", f"Content-Type: {kind}", *fields, f"Content-Length: {len(body)}", "", ""]
    return "\r\n".join(lines).encode("latin-1") + body


CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n4\r\ndefg\r\n"
FIXED = {
    "text": response(body=b"caf\xe9", kind="text/html"),
    "utf16": response(body="Zo\xeb".encode("utf-16"), kind='text/plain; charset="UTF-16"'),
    "large": response(body=b"0123456789" * 30_000, kind="text/plain"),
    "empty": b"HTTP/1.1 204 No Content\r\n\r\n",
    "noreason": response("200"),
    "fields": response("200 Fine by me", "X-A: 1", "x-a: 2", "X-Empty:", "X-Latin: \xe9 ", 'Link: </n>; rel="next"'),
    "folded": response("200 OK", "X-Long: one", " two"),
    "gzip": response("200 OK", "Content-Encoding: gzip", body=gzip.compress(JSON, mtime=0)),
    "gzip2": response("200 OK", "Content-Encoding: gzip", body=gzip.compress(b"ab", mtime=0) * 2),
    "deflate": response("200 OK", "Content-Encoding: deflate", body=zlib.compress(JSON)),
    "badgzip": response("200 OK", "Content-Encoding: gzip"),
    "chunked": CHUNKED + b"0\r\n\r\n",
    "continue": b"HTTP/1.1 100 Continue\r\n\r\n" + response(),
    "loop": response("302 Found", "Location: /loop"),
    "nowhere": response("302 Found"),
}
# After these, the server closes the connection.
LAST = {
    "close": response("200 OK", "Connection: close"),
    "old": b"HTTP/1.0 200 OK\r\n\r\nuntil the end",
    "drop": b"",
    "short": response()[:-9],
    "shortchunks": CHUNKED,
    "lax": response("200 OK", "Connection: close", "X-Bell: \x07"),
    "garbage": b"SSH-2.0-x\r\n",
}


def respond(request: Request, connection: Connection) -> None:
    # As a proxy, the server responds by itself, and refuses tunnels.
    target = "/status/403" if request.method == "CONNECT" else re.sub(r"^http://[^/]*", "", request.target)
    kind, _, rest = target[1:].partition("?")[0].partition("/")
    data = response_for(kind, rest, request)

    if request.method == "HEAD":
        head, blank_line, _ = data.rpartition(b"\r\n\r\n") if kind == "continue" else data.partition(b"\r\n\r\n")
        data = head + blank_line
        # Without its body, the response is whole, and a close would race with the next request.
        if kind.startswith("short") or kind == "stall":
            kind = "whole"

    deliver(kind, data, connection)


def deliver(kind: str, data: bytes, connection: Connection) -> None:
    if kind == "reset":
        connection.reset()
    elif kind in ("hang", "stall"):
        if kind == "stall":
            connection.send(data[:-9])
        connection.wait_for_client()
        connection.close()
    elif kind == "drip":
        # A drip takes longer than its timeout, but no pause does.
        connection.send(data[:-12])
        for byte in data[-12:]:
            time.sleep(0.1)
            connection.send(bytes([byte]))
    else:
        connection.send(data)
        if kind in LAST:
            connection.close()


def response_for(kind: str, rest: str, request: Request) -> bytes:
    if kind == "status":
        return response(f"{rest} Because")
    if kind == "cookie":
        return response("200 OK", *(f"Set-Cookie: {it}" for it in bytes.fromhex(rest).decode().split("\n")))
    if kind == "redirect":
        status, _, to = rest.partition("/")
        return response(f"{status} Moved", f"Location: {unquote(to)}", f"Set-Cookie: hop={status}; Path=/")
    if kind == "digest" and "Digest " not in request.header("authorization"):
        return response("401 Unauthorized", DIGEST)
    return FIXED.get(kind, LAST.get(kind, response()))
