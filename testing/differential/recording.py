"""An HTTP/1.1 and WebSocket server that records what it receives."""

import base64
import hashlib
import io
import socket
import socketserver
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from http import HTTPStatus

TLS_HANDSHAKE = b"\x16"
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
CLOSE, PING, PONG = 8, 9, 10


@dataclass
class Request:
    method: str
    target: str
    headers: list[tuple[str, str]]
    body: bytes
    is_tls: bool
    is_first: bool  # On its connection.
    frames: list[tuple[int, bytes]] = field(default_factory=list)

    def header(self, name: str) -> str:
        return next((value for key, value in self.headers if key.lower() == name), "")


@dataclass
class Response:
    status: int = 200
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""


Answer = Callable[[Request], Response | None]  # None leaves the request unanswered.


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 512

    def __init__(self, answer: Answer, tls: ssl.SSLContext | None) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.answer, self.tls = answer, tls
        self.port = self.server_address[1]
        self.requests: list[Request] = []
        self.open_connections = 0
        self.changed = threading.Condition()

    def verify_request(self, request: object, client_address: object) -> bool:
        with self.changed:
            self.open_connections += 1
        return True

    def take(self) -> list[Request]:
        """Returns the requests since the last call. The client must have exited."""
        with self.changed:
            if not self.changed.wait_for(lambda: self.open_connections == 0, timeout=30):
                raise TimeoutError("a connection is still open after its client has exited")
            requests, self.requests = self.requests, []
        return requests


@contextmanager
def serving(answer: Answer, tls: ssl.SSLContext | None = None) -> Iterator[Server]:
    with Server(answer, tls) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


class Connection(socketserver.BaseRequestHandler):
    server: Server

    def handle(self) -> None:
        stream: socket.socket = self.request
        try:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            first = stream.recv(1, socket.MSG_PEEK)
            if first == TLS_HANDSHAKE and self.server.tls:
                stream = self.server.tls.wrap_socket(stream, server_side=True)
            elif not first.isalpha():
                return
            with stream, stream.makefile("rb") as reader:
                self.converse(stream, reader)
        except (ConnectionError, ssl.SSLError, EOFError):
            pass  # Clients can hang up at any time. What they sent until then is recorded.
        finally:
            with self.server.changed:
                self.server.open_connections -= 1
                self.server.changed.notify_all()

    def converse(self, stream: socket.socket, reader: io.BufferedReader) -> None:
        is_first = True
        while request := read_request(reader, isinstance(stream, ssl.SSLSocket), is_first):
            is_first = False
            self.server.requests.append(request)
            if request.header("upgrade").lower() == "websocket":
                echo_frames(stream, reader, request)
                return
            response = self.server.answer(request)
            if response is None:
                continue
            is_last = request.header("connection").lower() == "close"
            if is_last:
                response = replace(response, headers=[*response.headers, ("Connection", "close")])
            stream.sendall(encode(response, request.method))
            if is_last:
                return


def read_exactly(reader: io.BufferedReader, count: int) -> bytes:
    data = reader.read(count)
    if len(data) < count:
        raise EOFError
    return data


def read_request(reader: io.BufferedReader, is_tls: bool, is_first: bool) -> Request | None:
    line = reader.readline().decode(errors="backslashreplace").rstrip("\r\n")
    if not line.endswith(("HTTP/1.1", "HTTP/1.0")):
        return None
    method, _, target = line.rpartition(" ")[0].partition(" ")
    request = Request(method, target, [], b"", is_tls, is_first)
    while line := reader.readline().decode(errors="backslashreplace").rstrip("\r\n"):
        name, _, value = line.partition(":")
        request.headers.append((name, value.strip(" \t")))
    if request.header("transfer-encoding").lower() == "chunked":
        while size := int(reader.readline().split(b";")[0] or b"0", 16):
            request.body += read_exactly(reader, size + 2)[:-2]
        reader.readline()
    elif request.header("content-length").isdecimal():
        request.body = read_exactly(reader, int(request.header("content-length")))
    return request


def encode(response: Response, method: str) -> bytes:
    has_body = response.status not in (101, 204, 304)
    lines = [f"HTTP/1.1 {response.status} {HTTPStatus(response.status).phrase}"]
    lines += [f"{name}: {value}" for name, value in response.headers]
    if has_body and ("Transfer-Encoding", "chunked") not in response.headers:
        lines.append(f"Content-Length: {len(response.body)}")
    return "\r\n".join([*lines, "", ""]).encode() + (response.body if has_body and method != "HEAD" else b"")


def echo_frames(stream: socket.socket, reader: io.BufferedReader, request: Request) -> None:
    digest = hashlib.sha1((request.header("sec-websocket-key") + WEBSOCKET_GUID).encode()).digest()
    headers = [("Upgrade", "websocket"), ("Connection", "Upgrade")]
    headers.append(("Sec-WebSocket-Accept", base64.b64encode(digest).decode()))
    stream.sendall(encode(Response(101, headers), "GET"))
    while True:
        head, size = read_exactly(reader, 2)
        size &= 0x7F
        if size >= 126:
            size = int.from_bytes(read_exactly(reader, 2 if size == 126 else 8), "big")
        mask = read_exactly(reader, 4)
        data = bytes(byte ^ mask[at % 4] for at, byte in enumerate(read_exactly(reader, size)))
        kind = head & 0x0F
        request.frames.append((kind, data))
        if kind != PONG:
            width = 0 if size < 126 else 2 if size < 65536 else 8
            length = bytes([{0: size, 2: 126, 8: 127}[width]]) + (size.to_bytes(width, "big") if width else b"")
            stream.sendall(bytes([0x80 | PONG if kind == PING else head]) + length + data)
        if kind == CLOSE:
            return
