"""Records requests as they are on the wire, and answers each as its path says, often badly."""

from __future__ import annotations

import gzip
import re
import socket
import socketserver
import ssl
import struct
import threading
import time
import zlib
from urllib.parse import unquote

ANY_PORT = "127.0.0.1", 0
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


class Handler(socketserver.StreamRequestHandler):
    server: Recorder
    disable_nagle_algorithm = True

    def handle(self) -> None:
        try:
            while self.serve_one():
                pass
        except OSError:  # Clients give up on purpose.
            return

    def serve_one(self) -> bool:
        head = b""
        while (line := self.rfile.readline()) not in (b"\r\n", b""):
            head += line
        if not line:
            return False
        length = re.search(rb"(?im)^content-length: (\d+)", head)
        body = self.rfile.read(int(length[1])) if length else b""
        while b": chunked" in head and not body.endswith(b"0\r\n\r\n") and (line := self.rfile.readline()):
            body += line
        route = f"{self.client_address[0]} to {self.server.name}: "
        self.server.requests.append(route + (head + b"\r\n" + body).decode("latin-1"))
        method, target, _ = head.decode("latin-1").split(" ", 2)
        # As a proxy, the server answers by itself, and refuses tunnels.
        target = "/status/403" if method == "CONNECT" else re.sub(r"^http://[^/]*", "", target)
        kind, _, rest = target[1:].partition("?")[0].partition("/")
        answer = answer_for(kind, rest, head)
        if method == "HEAD":
            answer = b"".join(
                answer.rpartition(b"\r\n\r\n")[:2] if kind == "continue" else answer.partition(b"\r\n\r\n")[:2]
            )
            # Without its body, the response is whole, and a close would race with the next request.
            kind = "whole" if kind.startswith("short") or kind == "stall" else kind
        return self.write(kind, answer)

    def write(self, kind: str, answer: bytes) -> bool:
        if kind == "reset":
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            socket.close(self.connection.detach())
            return False
        if kind in ("hang", "stall"):
            self.wfile.write(answer[:-9] if kind == "stall" else b"")
            self.rfile.read(1)
            return False
        # A drip takes longer than its timeout, but no pause does.
        drops = 12 if kind == "drip" else 0
        self.wfile.write(answer[: len(answer) - drops])
        for byte in answer[len(answer) - drops :]:
            time.sleep(0.1)
            self.wfile.write(bytes([byte]))
        return kind not in LAST


def answer_for(kind: str, rest: str, head: bytes) -> bytes:
    if kind == "status":
        return response(f"{rest} Because")
    if kind == "cookie":
        return response("200 OK", *(f"Set-Cookie: {it}" for it in bytes.fromhex(rest).decode().split("\n")))
    if kind == "redirect":
        status, _, to = rest.partition("/")
        return response(f"{status} Moved", f"Location: {unquote(to)}", f"Set-Cookie: hop={status}; Path=/")
    if kind == "digest" and b"Digest " not in head:
        return response("401 Unauthorized", DIGEST)
    return FIXED.get(kind, LAST.get(kind, response()))


class Recorder(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, 128
    allow_reuse_address = True

    def __init__(
        self, name: str, requests: list[str], certificate: str | None = None, address: tuple[str, int] = ANY_PORT
    ) -> None:
        super().__init__(address, Handler)
        self.name = name
        self.requests = requests
        self.url = f"http{'s' if certificate else ''}://{address[0]}:{self.server_address[1]}"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
