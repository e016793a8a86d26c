"""A proxy on the loopback interface that breaks connections at chosen places."""

import contextlib
import dataclasses
import socket
import struct
import threading
import time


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
    def drawn(cls, random, chunks):
        share = random.choice([0, 1, random.random(), random.random()])
        return cls(random.randrange(chunks), share, random.choice(["close", "reset", "refuse", "stall", "delay"]))


class Proxy:
    """Has a port for each of the server's. `spell` gives the bytes by which the server names a port of its own."""

    def __init__(self, ports, faults=(), delay=0, spell=None):
        self.faults, self.delay, self.spell = {it.chunk: it for it in faults}, delay, spell
        self.chunks, self.applied, self.refuses_until, self.lock = 0, [], 0, threading.Lock()
        self.listeners = {port: socket.create_server(("127.0.0.1", 0)) for port in ports}
        self.ports = {port: it.getsockname()[1] for port, it in self.listeners.items()}
        self.address, self.open = f"127.0.0.1:{self.ports[ports[0]]}", []
        for port, listener in self.listeners.items():
            threading.Thread(target=self.accept, args=(listener, port), daemon=True).start()

    def edit(self, data, is_request, state):
        """Lets a subclass change a chunk. `state` belongs to its connection."""
        return data

    def accept(self, listener, port):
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
                state = {}
                for source, sink in ((client, server), (server, client)):
                    arguments = source, sink, source is client, state
                    threading.Thread(target=self.pass_on, args=arguments, daemon=True).start()

    def pass_on(self, source, sink, is_request, state):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                for real, own in self.ports.items() if self.spell and not is_request else ():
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

    def apply(self, fault, source, sink, rest):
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

    def close(self):
        end(*self.listeners.values(), *self.open)


def end(*sockets, is_abrupt=False):
    for one in sockets:
        with contextlib.suppress(OSError):
            if is_abrupt:
                one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            # This wakes a thread that reads, and sends nothing.
            one.shutdown(socket.SHUT_RD if is_abrupt else socket.SHUT_RDWR)
        one.close()
