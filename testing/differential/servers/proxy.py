"""A proxy on the loopback interface that breaks connections at chosen places."""

import contextlib
import dataclasses
import socket
import struct
import threading
import time
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

# What a subclass remembers about one connection.
State = dict[str, Any]


@dataclasses.dataclass
class Fault:
    """Passes on a share of the n-th chunk, counted over all connections and both directions. Then:

    - `close` and `reset` end the connection;
    - `refuse` also ends all new ones for a moment;
    - `stall` passes on nothing more in that direction;
    - `delay` passes on the rest after the client's timeout.
    """

    chunk: int
    share: float
    kind: str

    @classmethod
    def drawn(cls, random: Random, chunks: int) -> "Fault":
        share = random.choice([0, 1, random.random(), random.random()])
        return cls(random.randrange(chunks), share, random.choice(["close", "reset", "refuse", "stall", "delay"]))


class Proxy:
    """Has a port for each of the server's. `spell` gives the bytes by which the server names a port of its own."""

    def __init__(self, ports: Sequence[int], delay: float = 0, spell: Callable[[int], bytes] | None = None) -> None:
        self.delay = delay
        self.spell = spell
        self.faults: dict[int, Fault] = {}  # By the number of their chunk.
        self.draw: Random | None = None  # If it is set, a subclass may add faults of its own.
        self.applied: list[str] = []
        self.chunks = 0
        self.refuses_until = 0.0
        self.lock = threading.Lock()
        self.open: list[socket.socket] = []

        self.listeners = {port: socket.create_server(("127.0.0.1", 0)) for port in ports}
        self.ports = {port: it.getsockname()[1] for port, it in self.listeners.items()}
        self.address = f"127.0.0.1:{self.ports[ports[0]]}"
        for port, listener in self.listeners.items():
            threading.Thread(target=self.accept, args=(listener, port), daemon=True).start()

    def edit(self, data: bytes, is_request: bool, state: State) -> bytes:
        """Lets a subclass change a chunk. `state` belongs to its connection."""
        return data

    def accept(self, listener: socket.socket, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = listener.accept()[0]
                server = socket.socket()
                self.open += [client, server]
                if time.monotonic() < self.refuses_until or server.connect_ex(("127.0.0.1", port)):
                    end(client, server)
                    continue
                # Before the threads start: they may close both sockets, and an error here would end this loop.
                for connection in (client, server):
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                state: State = {}
                for source, sink in ((client, server), (server, client)):
                    arguments = source, sink, source is client, state
                    threading.Thread(target=self.pass_on, args=arguments, daemon=True).start()

    def pass_on(self, source: socket.socket, sink: socket.socket, is_request: bool, state: State) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if self.spell and not is_request:
                    for real, own in self.ports.items():
                        data = data.replace(self.spell(real), self.spell(own))
                data = self.edit(data, is_request, state)
                with self.lock:
                    fault, self.chunks = self.faults.get(self.chunks), self.chunks + 1
                cut = round(len(data) * fault.share) if fault else len(data)
                sink.sendall(data[:cut])
                if fault and not self.apply(fault, source, sink, data[cut:]):
                    return
            sink.shutdown(socket.SHUT_WR)
            return
        end(source, sink)

    def apply(self, fault: Fault, source: socket.socket, sink: socket.socket, rest: bytes) -> bool:
        """Returns whether the connection goes on."""
        self.applied.append(fault.kind)
        if fault.kind == "delay":
            time.sleep(self.delay)
            sink.sendall(rest)
            return True
        if fault.kind == "stall":
            while source.recv(1 << 16):
                pass
        if fault.kind == "refuse":
            self.refuses_until = time.monotonic() + 0.1
        end(source, sink, is_abrupt=fault.kind == "reset")
        return False

    def close(self) -> None:
        end(*self.listeners.values(), *self.open)


def end(*sockets: socket.socket, is_abrupt: bool = False) -> None:
    for one in sockets:
        with contextlib.suppress(OSError):
            if is_abrupt:
                one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            # This wakes a thread that reads, and sends nothing.
            one.shutdown(socket.SHUT_RD if is_abrupt else socket.SHUT_RDWR)
        one.close()
