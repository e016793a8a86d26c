"""Turns a failed exchange into the exception that `requests` raises for it.

The library sends the request again, to a false socket that fails as the real one did.
"""

from __future__ import annotations

import errno
import io
import os
import re
import socket
import ssl
from http.client import HTTPException
from typing import Any

from requests.adapters import HTTPAdapter
from urllib3.util import connection

from . import frames

BEFORE_SENDING = (frames.REFUSED, frames.CONNECT_TIMEOUT, frames.UNREACHABLE, frames.NO_SUCH_HOST)
IS_CHUNKED = re.compile(rb"\n(?i:transfer-encoding:[^\n]*chunked)").search


class Recorded(io.RawIOBase):
    """A socket that gives some bytes, and then an error or its end."""

    def __init__(self, received: bytes, error: Exception | None) -> None:
        self.received, self.error = io.BytesIO(received), error

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        count = self.received.readinto(buffer)
        if self.error and not count:
            raise self.error
        return count

    def makefile(self, *_: Any) -> Any:
        return io.BufferedReader(Recorded(self.received.read(), self.error))

    def sendall(self, _: Any) -> None:
        """The engine has sent it."""

    settimeout = sendall


def error_of(ending: int, message: str) -> Exception | None:
    if ending in (frames.REFUSED, frames.RESET, frames.UNREACHABLE):
        found = re.search(r"os error (\d+)", message)
        code = errno.ECONNREFUSED if ending == frames.REFUSED else int(found[1]) if found else 0
        return OSError(code, os.strerror(code)) if code else OSError(message)
    errors: dict[int, Exception] = {
        frames.CONNECT_TIMEOUT: socket.timeout("timed out"),
        frames.TIMEOUT: socket.timeout("timed out"),
        frames.NO_SUCH_HOST: socket.gaierror(socket.EAI_NONAME, "Name or service not known"),
        frames.HANDSHAKE: ssl.SSLError(message),
        frames.MALFORMED: HTTPException(message),
    }
    return errors.get(ending)


def as_received(head: bytes, body: bytes, has_whole_body: bool) -> bytes:
    """Restores the framing that the engine has removed. Without a head, `body` is what came instead."""
    if not head:
        return body
    if IS_CHUNKED(head):
        body = (b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n" * has_whole_body
    return head.rstrip(b"\r\n") + b"\r\n\r\n" + body


def replay(request: Any, timeout: Any, ending: int, head: bytes, body: bytes, message: str) -> Any:
    """Raises the exception, or returns a response that raises it if its body is incomplete."""
    error = error_of(ending, message)
    received = as_received(head, body, False)

    def open_socket(*_: Any, **__: Any) -> Any:
        if error and ending in BEFORE_SENDING:
            raise error
        return Recorded(received, error)

    def connect(link: Any) -> None:
        # Nothing here waits, so no other user sees the replacement. Writing to the module's dictionary
        # avoids a scan by `patches.py` for each failure.
        real = connection.create_connection
        vars(connection)["create_connection"] = open_socket
        try:
            link.sock, link.is_verified = link._new_conn(), True
        finally:
            vars(connection)["create_connection"] = real

    adapter: Any = HTTPAdapter()
    pool = adapter.poolmanager.connection_from_url(request.url)
    real = pool.ConnectionCls
    pool.ConnectionCls = type(real.__name__, (real,), {"connect": connect, "__module__": real.__module__})
    adapter.get_connection = adapter.get_connection_with_tls_context = lambda *_, **__: pool
    response = adapter.send(request, timeout=timeout, verify=False)
    response._wire_head = head
    return response
