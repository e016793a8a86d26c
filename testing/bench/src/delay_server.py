"""An HTTP target that delays each GET request, and measures how long it really took.

The arguments are the seconds of warm-up, counted from the first request, and the seconds to measure.
Measured requests get status 200, and all others 202. The server prints its URL. When its standard
input closes, it prints the number of measured requests and their p50, p95, and p99 in milliseconds.

A request's time starts at the kernel's receive timestamp. Any wait for this server is therefore
part of the true latency, and does not count against the load generator.
"""

import gc
import select
import socket
import struct
import sys
import time
from collections import deque

DELAY_SECONDS = 0.005
# Python does not export this Linux constant.
SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")
MEASURED = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"
UNMEASURED = b"HTTP/1.1 202 Accepted\r\ncontent-length: 2\r\n\r\nok"


class Server:
    def __init__(self, warm_up: float, duration: float) -> None:
        self.warm_up = warm_up
        self.duration = duration
        self.window_start: float | None = None
        self.latencies_ms: list[float] = []
        self.connections: dict[int, socket.socket] = {}
        self.waiting: deque[tuple[float, socket.socket]] = deque()

        # Accepted connections inherit these options.
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.listener.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self.listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        self.poller = select.epoll()
        self.poller.register(self.listener, select.EPOLLIN)
        self.poller.register(sys.stdin, select.EPOLLIN)

    def serve_requests(self) -> None:
        while True:
            # epoll alone would round the timeout to milliseconds, and send responses in bursts.
            select.select([self.poller], [], [], self.send_due_responses())

            for descriptor, _ in self.poller.poll(0):
                if descriptor == sys.stdin.fileno():
                    return
                if descriptor == self.listener.fileno():
                    self.accept_connection()
                else:
                    self.read_request(self.connections[descriptor])

    def accept_connection(self) -> None:
        connection, _ = self.listener.accept()
        self.connections[connection.fileno()] = connection
        self.poller.register(connection, select.EPOLLIN)

    def read_request(self, connection: socket.socket) -> None:
        try:
            request, control, _, _ = connection.recvmsg(4096, socket.CMSG_SPACE(TIMESPEC.size))
        except ConnectionResetError:
            request = b""

        if not request:
            self.poller.unregister(connection)
            del self.connections[connection.fileno()]
        elif request.endswith(b"\r\n\r\n"):
            [(_, _, timestamp)] = control
            seconds, nanoseconds = TIMESPEC.unpack(timestamp)
            self.waiting.append((seconds + nanoseconds / 1e9, connection))

    def send_due_responses(self) -> float | None:
        """Returns the seconds until the next response is due."""
        while self.waiting:
            arrival, connection = self.waiting[0]
            if self.window_start is None:
                self.window_start = arrival + self.warm_up
            is_measured = 0 <= arrival - self.window_start < self.duration

            elapsed = time.time() - arrival
            if elapsed < DELAY_SECONDS:
                return DELAY_SECONDS - elapsed

            self.waiting.popleft()
            try:
                connection.sendall(MEASURED if is_measured else UNMEASURED)
            except ConnectionError:
                # A tool may interrupt its last requests when it stops.
                continue
            if is_measured:
                self.latencies_ms.append(1000 * elapsed)
        return None


def main() -> None:
    # A collection between reading the clock and sending would count against the generator.
    gc.disable()
    server = Server(warm_up=float(sys.argv[1]), duration=float(sys.argv[2]))
    print(f"http://127.0.0.1:{server.listener.getsockname()[1]}", flush=True)
    server.serve_requests()

    latencies = sorted(server.latencies_ms)
    percentiles = [latencies[(len(latencies) - 1) * percent // 100] for percent in (50, 95, 99)]
    print("latencies", len(latencies), *percentiles)


if __name__ == "__main__":
    main()
