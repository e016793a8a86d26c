"""An HTTP/2 server that fails each call below the level of gRPC, as proxies and crashing servers do."""

import socketserver
import threading
from collections.abc import Callable

PREFACE_BYTES = 24
DATA, HEADERS, RST_STREAM, SETTINGS, PING = 0, 1, 3, 4, 6
END_STREAM, ACK, END_HEADERS = 1, 1, 4
MESSAGE = b"\x00\x00\x00\x00\x04\x0a\x02hi"
GRPC_HEAD = {":status": "200", "content-type": "application/grpc"}


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload


def headers(stream: int, fields: dict[str, str], flags: int = 0) -> bytes:
    """Encodes each field as a literal without indexing (RFC 7541, section 6.2.2)."""
    block = b"".join(
        bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in fields.items()
    )
    return frame(HEADERS, END_HEADERS | flags, stream, block)


def count_messages(body: bytes) -> int:
    return 1 + count_messages(body[5 + int.from_bytes(body[1:5], "big") :]) if body else 0


def error_page(status: int) -> Callable[[int], bytes]:
    head = {":status": str(status), "content-type": "text/html"}
    return lambda stream: headers(stream, head) + frame(DATA, END_STREAM, stream, b"<html>Sorry</html>")


def reset(code: int) -> Callable[[int], bytes]:
    return lambda stream: frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))


def with_body(body: bytes, trailers: dict[str, str]) -> Callable[[int], bytes]:
    return lambda stream: (
        headers(stream, GRPC_HEAD) + frame(DATA, 0, stream, body) + headers(stream, trailers, END_STREAM)
    )


# Each returns the response to a stream. An empty response closes the connection.
FAULTS: dict[str, Callable[[int], bytes]] = {
    **{f"status {status}": error_page(status) for status in (200, 401, 404, 429, 500, 503)},
    **{f"reset {code}": reset(code) for code in (0, 2, 8, 11)},
    "close": lambda _: b"",
    "no trailers": lambda stream: headers(stream, GRPC_HEAD) + frame(DATA, END_STREAM, stream, MESSAGE),
    "no status": with_body(MESSAGE, {"x-why": "forgot"}),
    "truncated": with_body(MESSAGE[:-1], {"grpc-status": "0"}),
    "unknown code": with_body(b"", {"grpc-status": "99", "grpc-message": "server: 100%25 odd %zz"}),
    "false compression": with_body(b"\x01" + MESSAGE[1:], {"grpc-status": "0"}),
}


class BrokenServer(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, fault: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.respond = FAULTS[fault]
        self.bodies: list[bytes] = []
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class Handler(socketserver.StreamRequestHandler):
    server: BrokenServer
    disable_nagle_algorithm = True

    def handle(self) -> None:
        try:
            self.rfile.read(PREFACE_BYTES)
            self.wfile.write(frame(SETTINGS, 0, 0))
            self.serve_frames()
        except ConnectionError:
            pass  # Clients can hang up at any time. Their complete requests are recorded.

    def serve_frames(self) -> None:
        bodies: dict[int, bytes] = {}
        while len(head := self.rfile.read(9)) == 9:
            kind, flags, stream = head[3], head[4], int.from_bytes(head[5:], "big")
            payload = self.rfile.read(int.from_bytes(head[:3], "big"))

            if kind in (SETTINGS, PING) and not flags & ACK:
                self.wfile.write(frame(kind, ACK, 0, payload if kind == PING else b""))
            if kind == DATA:
                bodies[stream] = bodies.get(stream, b"") + payload
            if kind in (DATA, HEADERS) and flags & END_STREAM:
                self.server.bodies.append(bodies.pop(stream, b""))
                if not (response := self.server.respond(stream)):
                    return
                self.wfile.write(response)
