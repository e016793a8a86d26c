"""The HTTP/1.1 server of all suites. It records each request, and leaves the response to the suite's behavior."""

import select
import socket
import socketserver
import ssl
import struct
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from typing import NamedTuple

TLS_HANDSHAKE = b"\x16"


class Address(NamedTuple):
    host: str
    port: int


@dataclass
class Request:
    """A recorded request. Its strings are decoded as Latin-1, which preserves every byte."""

    method: str
    target: str
    client: Address
    server: Address
    is_tls: bool
    is_first: bool  # On its connection.
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""
    raw: bytes = b""  # The whole request as it was sent, including the framing of chunks.
    arrived_at: float = 0  # By `time.monotonic()`.
    is_valid: bool = False  # A request that is malformed or breaks off is recorded, but gets no response.
    frames: list[tuple[int, bytes]] = field(default_factory=list)  # The opcode and data of WebSocket frames.

    def header(self, name: str) -> str:
        return next((value for key, value in self.headers if key.lower() == name), "")


@dataclass
class Response:
    status: int = 200
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""

    def encode(self, method: str) -> bytes:
        has_body = self.status not in (101, 204, 304)
        has_framing = any(name in ("Content-Length", "Transfer-Encoding") for name, _ in self.headers)

        lines = [f"HTTP/1.1 {self.status} {HTTPStatus(self.status).phrase}"]
        lines += [f"{name}: {value}" for name, value in self.headers]
        if has_body and not has_framing:
            lines.append(f"Content-Length: {len(self.body)}")
        return "\r\n".join([*lines, "", ""]).encode() + (self.body if has_body and method != "HEAD" else b"")


class Connection:
    """A client's connection. A behavior uses it directly to break the rules of HTTP."""

    def __init__(self, stream: socket.socket, client: Address) -> None:
        self.stream = stream
        self.client = client
        self.reader = stream.makefile("rb")
        self.is_open = True
        self.request_count = 0
        self.received = bytearray()  # Since the start of the current request.

    def send(self, data: bytes) -> None:
        self.stream.sendall(data)

    def close(self) -> None:
        """Ends the connection after the current request and its response, if any."""
        self.is_open = False

    def reset(self) -> None:
        """Ends the connection with RST, which is what a close without lingering sends."""
        self.stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()

    def wait_for_client(self, seconds: float | None = None) -> bool:
        """Waits until the client hangs up or sends more. Returns false if the time runs out first."""
        poller = select.poll()
        poller.register(self.stream, select.POLLIN)
        return bool(poller.poll(None if seconds is None else seconds * 1000))

    def read(self, count: int) -> bytes:
        data = self.reader.read(count)
        self.received += data
        if len(data) < count:
            raise EOFError
        return data

    def read_line(self) -> str:
        line = self.reader.readline()
        self.received += line
        return line.decode("latin-1").rstrip("\r\n")

    def read_request(self) -> Request | None:
        self.received.clear()
        line = self.read_line()
        if not self.received:
            return None

        self.request_count += 1
        method, _, target = line.rpartition(" ")[0].partition(" ")
        server = Address(*self.stream.getsockname())
        is_tls = isinstance(self.stream, ssl.SSLSocket)
        request = Request(method, target, self.client, server, is_tls, is_first=self.request_count == 1)

        if line.endswith(("HTTP/1.1", "HTTP/1.0")):
            while line := self.read_line():
                name, _, value = line.partition(":")
                request.headers.append((name, value.strip(" \t")))

            head_size = len(self.received)
            try:
                request.body = self.read_body(request)
                request.is_valid = True
            except (EOFError, ValueError):
                request.body = bytes(self.received[head_size:])

        request.raw = bytes(self.received)
        return request

    def read_body(self, request: Request) -> bytes:
        if request.header("expect") == "100-continue":
            self.send(b"HTTP/1.1 100 Continue\r\n\r\n")

        if request.header("transfer-encoding").lower() != "chunked":
            length = request.header("content-length")
            return self.read(int(length)) if length.isdecimal() else b""

        body = b""
        while size := int(self.read_line().partition(";")[0], 16):
            body += self.read(size + 2)[:-2]
        self.read_line()
        return body


# A behavior runs in the thread of its connection. It returns None if it has sent its own bytes, or to stay silent.
Behavior = Callable[[Request, Connection], Response | None]


class RecordingServer:
    """Listens on a free port of 127.0.0.1. Further listeners share its behavior and its record."""

    def __init__(self, behavior: Behavior, tls: ssl.SSLContext | None = None) -> None:
        self.behavior = behavior
        self.requests: list[Request] = []
        self.listeners: list[Listener] = []
        self.open_connections = 0
        self.changed = threading.Condition()

        self.port = self.listen(tls=tls).port
        self.url = f"http://127.0.0.1:{self.port}"

    def __enter__(self) -> "RecordingServer":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def listen(self, host: str = "127.0.0.1", port: int = 0, tls: ssl.SSLContext | None = None) -> Address:
        """Adds a listener. With `tls`, it accepts both HTTP and HTTPS."""
        listener = Listener(self, Address(host, port), tls)
        threading.Thread(target=listener.serve_forever, args=(0.05,), daemon=True).start()
        self.listeners.append(listener)
        return Address(host, listener.server_address[1])

    def wait_until_idle(self) -> None:
        """Waits until the record is complete. The client must have exited."""
        with self.changed:
            if not self.changed.wait_for(lambda: self.open_connections == 0, timeout=30):
                raise TimeoutError("a connection is still open after its client has exited")

    def take(self) -> list[Request]:
        """Returns the requests since the last call, in the order of their arrival."""
        with self.changed:
            requests = self.requests
            self.requests = []
        return requests

    def close(self) -> None:
        for listener in self.listeners:
            listener.shutdown()
            listener.server_close()

    def count_connection(self, change: int) -> None:
        with self.changed:
            self.open_connections += change
            self.changed.notify_all()

    def serve(self, connection: Connection) -> None:
        while connection.is_open and (request := connection.read_request()):
            with self.changed:
                request.arrived_at = time.monotonic()
                self.requests.append(request)
            if not request.is_valid:
                return

            if response := self.behavior(request, connection):
                if request.header("connection").lower() == "close":
                    response = replace(response, headers=[*response.headers, ("Connection", "close")])
                    connection.close()
                connection.send(response.encode(request.method))


class Listener(socketserver.ThreadingTCPServer):
    daemon_threads = True
    allow_reuse_address = True
    request_queue_size = 512

    def __init__(self, owner: RecordingServer, address: Address, tls: ssl.SSLContext | None) -> None:
        super().__init__(address, Handler)
        self.owner = owner
        self.tls = tls

    def verify_request(self, request: object, client_address: object) -> bool:
        # The connection counts before its thread starts, so that `wait_until_idle` cannot miss it.
        self.owner.count_connection(+1)
        return True


class Handler(socketserver.BaseRequestHandler):
    server: Listener

    def handle(self) -> None:
        stream: socket.socket = self.request
        try:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            first_byte = stream.recv(1, socket.MSG_PEEK)
            if first_byte == TLS_HANDSHAKE and self.server.tls:
                stream = self.server.tls.wrap_socket(stream, server_side=True)
            elif not first_byte.isalpha():
                return  # A binary protocol might never send the end of a line.

            connection = Connection(stream, Address(*self.client_address))
            with stream, closing(connection.reader):
                self.server.owner.serve(connection)
        except (ConnectionError, ssl.SSLError, EOFError):
            pass  # Clients can hang up at any time. What they sent until then is recorded.
        finally:
            self.server.owner.count_connection(-1)


@contextmanager
def closed_port() -> Iterator[int]:
    """Reserves a port of 127.0.0.1 that refuses connections, because it is bound but does not listen."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]
