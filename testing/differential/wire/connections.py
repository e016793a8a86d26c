"""Reconstructs the connections and requests that a server saw, from its packets and its access log."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum
from urllib.parse import parse_qsl, urlsplit

from .capture import Flags, Packet

REQUEST_LINE = re.compile(rb"[A-Z]+ (/\S*) HTTP/1\.1\r\n")
STATUS_LINE = re.compile(rb"HTTP/1\.1 (\d{3})")
CLOSE_HEADER = re.compile(rb"\r\nconnection: *close\r\n", re.IGNORECASE)
REPLICA_HEADER = re.compile(rb"\r\nx-replica: *(\w+)\r\n", re.IGNORECASE)
# What the suite requests before a test, to see whether a server has started.
READINESS_TARGET = "/ok?readiness"


@dataclass(frozen=True)
class Label:
    """Identifies a request. Every test puts these fields into its query strings."""

    vu: int = 0
    iteration: int = 0
    step: int = 0
    part: int = 0  # The position in a batch.

    @staticmethod
    def from_target(target: str) -> "Label":
        return Label(**{name: int(value) for name, value in parse_qsl(urlsplit(target).query)})


@dataclass
class Request:
    label: Label
    sent: float
    says_close: bool = False
    # The other fields describe the response.
    answered: float | None = None
    status: int | None = None
    response_says_close: bool = False
    replica: str | None = None


class Closer(Enum):
    # After `Connection: close`, both sides close at once, so their order is a matter of chance.
    ANNOUNCED = "closed after `Connection: close`"
    SERVER = "closed by the server first"
    CLIENT = "closed by the client first"


@dataclass
class Connection:
    client_port: int
    opened: float
    requests: list[Request] = field(default_factory=list)
    # The times of each side's first FIN or RST. They are infinite for a side that has sent neither.
    client_closed: float = float("inf")
    server_closed: float = float("inf")
    is_reset_by_client: bool = False

    @property
    def ended(self) -> float:
        return min(self.client_closed, self.server_closed)

    @property
    def last_used(self) -> float:
        return max((request.answered or request.sent for request in self.requests), default=self.opened)

    @property
    def closer(self) -> Closer:
        if any(request.says_close or request.response_says_close for request in self.requests):
            return Closer.ANNOUNCED
        return Closer.SERVER if self.server_closed <= self.client_closed else Closer.CLIENT

    @property
    def open_seconds(self) -> float:
        return self.client_closed - self.opened

    @property
    def final_idle_seconds(self) -> float:
        return max(0.0, self.ended - self.last_used)

    @property
    def half_closed_seconds(self) -> float:
        """How long the client kept the connection after the server had finished with it."""
        finished = self.server_closed
        if self.closer is Closer.ANNOUNCED and self.requests[-1].answered:
            finished = min(finished, self.requests[-1].answered)
        return max(0.0, self.client_closed - finished)

    def describe(self, start: float) -> str:
        """Returns a line for the connection and one for each request, with times since `start`."""
        how = "RST" if self.is_reset_by_client else "FIN"
        lines = [
            f"port {self.client_port}: opened {self.opened - start:.3f}, client's {how} "
            f"{self.client_closed - start:.3f}, server's close {self.server_closed - start:.3f}"
        ]
        for request in self.requests:
            question = f"{request.sent - start:.3f} {request.label}{' close' if request.says_close else ''}"
            answer = f"{request.status}{' close' if request.response_says_close else ''} {request.replica or ''}"
            lines.append(f"  {question} -> {(request.answered or float('inf')) - start:.3f} {answer}")
        return "\n".join(lines)


def reconstruct(packets: Iterable[Packet]) -> list[Connection]:
    """Returns the connections in the order of their opening. Those with TLS have no requests yet."""
    connections: list[Connection] = []
    by_port: dict[int, Connection] = {}
    seen: set[tuple[int, bool, int, Flags, bytes]] = set()

    for packet in sorted(packets, key=lambda packet: packet.time):
        # Even on loopback, the kernel sends a packet again if its acknowledgment is late.
        identity = (packet.client_port, packet.is_from_client, packet.sequence, packet.flags, packet.payload)
        if identity in seen:
            continue
        seen.add(identity)

        if packet.is_from_client and Flags.SYN in packet.flags:
            connections.append(Connection(packet.client_port, packet.time))
            by_port[packet.client_port] = connections[-1]
        elif connection := by_port.get(packet.client_port):
            add_packet = add_client_packet if packet.is_from_client else add_server_packet
            add_packet(connection, packet)
    return connections


def add_client_packet(connection: Connection, packet: Packet) -> None:
    if line := REQUEST_LINE.match(packet.payload):
        label = Label.from_target(line[1].decode())
        connection.requests.append(Request(label, packet.time, says_close=bool(CLOSE_HEADER.search(packet.payload))))

    if packet.flags & (Flags.FIN | Flags.RST) and packet.time < connection.client_closed:
        connection.client_closed = packet.time
        connection.is_reset_by_client = Flags.RST in packet.flags


def add_server_packet(connection: Connection, packet: Packet) -> None:
    line = STATUS_LINE.match(packet.payload)
    # A response that follows the client's close has reached nobody.
    if line and connection.requests and packet.time < connection.client_closed:
        request = connection.requests[-1]
        request.answered = packet.time
        request.status = int(line[1])
        request.response_says_close = bool(CLOSE_HEADER.search(packet.payload))
        if replica := REPLICA_HEADER.search(packet.payload):
            request.replica = replica[1].decode()

    if packet.flags & (Flags.FIN | Flags.RST):
        connection.server_closed = min(connection.server_closed, packet.time)
    # A reset also ends the client's side, which then sends no FIN.
    if Flags.RST in packet.flags:
        connection.client_closed = min(connection.client_closed, packet.time)


def add_logged_requests(connections: list[Connection], log: str) -> None:
    """Adds the requests that TLS hides from the capture. `servers.NGINX_LOG_FORMAT` defines the lines."""
    for line in log.splitlines():
        port, end, duration, status, target = line.split()
        if target == READINESS_TARGET:
            continue

        answered = float(end)
        request = Request(Label.from_target(target), answered - float(duration), answered=answered, status=int(status))

        # The kernel can give a port to a later connection again. nginx's clock may be a little behind.
        candidates = [connection for connection in connections if connection.client_port == int(port)]
        earlier = [connection for connection in candidates if connection.opened < request.sent + 0.1]
        if candidates:
            (earlier or candidates)[-1].requests.append(request)

    for connection in connections:
        connection.requests.sort(key=lambda request: request.sent)
