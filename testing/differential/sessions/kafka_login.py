"""Adds SASL/PLAIN to a broker of librdkafka's mock cluster, which has no accounts."""

import contextlib
import re
import socket
import socketserver
import struct
import threading

from ..servers.programs import Kafka
from .service import PASSWORDS, Arrival

PRODUCE = 0
SASL_HANDSHAKE = 17
API_VERSIONS = 18
SASL_AUTHENTICATE = 36
AUTHENTICATION_FAILED = 58


class LoginProxy(socketserver.ThreadingTCPServer):
    """Poses as one broker, and appends each `<<label>>` that a user produces to `arrivals`."""

    daemon_threads = True

    def __init__(self, broker_port: int, public_ports: dict[int, int], arrivals: list[Arrival]) -> None:
        super().__init__(("127.0.0.1", public_ports[broker_port]), Session)
        self.broker_port = broker_port
        self.public_ports = public_ports
        self.arrivals = arrivals
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Session(socketserver.BaseRequestHandler):
    server: LoginProxy
    user = ""

    def handle(self) -> None:
        # If the broker is down, the client's connection closes too.
        address = ("127.0.0.1", self.server.broker_port)
        with contextlib.suppress(ConnectionError, EOFError), socket.create_connection(address) as broker:
            while True:
                send_frame(self.request, self.respond(read_frame(self.request), broker))

    def respond(self, request: bytes, broker: socket.socket) -> bytes:
        api, _version, correlation, client_id_size = struct.unpack_from(">hh4sh", request)
        body = request[10 + client_id_size :]
        if api == SASL_HANDSHAKE:
            return struct.pack(">4shi", correlation, 0, 0)
        if api == SASL_AUTHENTICATE:
            _, user, password = body[4:].decode().split("\0")
            self.user = user if PASSWORDS.get(user) == password else ""
            # The response has no message, no data, and no session lifetime.
            return struct.pack(">4shhiq", correlation, 0 if self.user else AUTHENTICATION_FAILED, -1, 0, 0)
        if api != API_VERSIONS and not self.user:
            raise ConnectionAbortedError("the client has not logged in")

        send_frame(broker, request)
        response = read_frame(broker)
        if api == API_VERSIONS:
            return with_sasl_versions(response)
        if api == PRODUCE:
            self.server.arrivals += [Arrival(self.user, label.decode()) for label in re.findall(rb"<<([\w-]+)>>", body)]

        for port, public_port in self.server.public_ports.items():
            response = response.replace(Kafka.spell(port), Kafka.spell(public_port))
        return response


def with_sasl_versions(response: bytes) -> bytes:
    """Adds versions 0 to 1 of both SASL requests to the list in an ApiVersions response."""
    head, count = struct.unpack_from(">6si", response)
    return struct.pack(">6si6h", head, count + 2, SASL_HANDSHAKE, 0, 1, SASL_AUTHENTICATE, 0, 1) + response[10:]


def send_frame(stream: socket.socket, frame: bytes) -> None:
    stream.sendall(len(frame).to_bytes(4, "big") + frame)


def read_frame(stream: socket.socket) -> bytes:
    size = int.from_bytes(stream.recv(4, socket.MSG_WAITALL), "big")
    frame = stream.recv(size, socket.MSG_WAITALL)
    if not frame or len(frame) < size:
        raise EOFError
    return frame
