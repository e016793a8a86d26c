"""An HTTP/1.1 server on loopback that misbehaves as a case says, and logs each try."""

import asyncio
import socket
import struct
import time
from collections import Counter
from dataclasses import dataclass
from random import Random
from typing import Literal, Optional, cast

from case import Case, Fault

Outcome = Literal["ok", "error", "reset", "truncated", "unanswered"]

GOOD_HEAD, GOOD_BODY = b"HTTP/1.1 200 OK\r\ncontent-length: 8\r\n\r\n", b"all fine"
ERROR = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 4\r\n\r\nbusy"


@dataclass
class Try:
    """A line of the log. Times are in seconds."""

    # Since the arrival of the first try.
    arrival: float
    step: str
    # The same for all steps and retries of an iteration.
    iteration: str
    outcome: Outcome = "unanswered"
    # Until the outcome, or until the client left.
    taken: float = 0
    first_byte: Optional[float] = None


class Target:
    def __init__(self, case: Case) -> None:
        self.case = case
        self.log: list[Try] = []
        self.connections: set[Connection] = set()
        self.random = Random(case.seed)
        self.start: Optional[float] = None
        self.candidates: Counter[Fault] = Counter()
        self.lasting: dict[tuple[str, str], Fault] = {}

    async def listen(self) -> asyncio.Server:
        return await asyncio.get_running_loop().create_server(lambda: Connection(self), "127.0.0.1", 0, backlog=500)

    def now(self) -> float:
        if self.start is None:
            self.start = time.monotonic()
        return time.monotonic() - self.start

    def usual_time(self) -> float:
        latencies = self.case.latencies
        if self.random.random() < latencies.tail_share:
            return self.random.uniform(latencies.longest / 2, latencies.longest)
        return min(latencies.longest, latencies.median * self.random.lognormvariate(0, latencies.sigma))

    def fault_of(self, new: Try) -> Optional[Fault]:
        request = (new.step, new.iteration)
        if request in self.lasting:
            return self.lasting[request]
        load = sum(it.arrival > new.arrival - 1 for it in self.log)
        for fault in self.case.faults:
            if fault.since <= new.arrival < fault.until and load > fault.above and fault.step in (None, new.step):
                self.candidates[fault] += 1
                if self.candidates[fault] % fault.every == 0:
                    if fault.is_lasting:
                        self.lasting[request] = fault
                    return fault
        return None


class Connection(asyncio.Protocol):
    def __init__(self, target: Target) -> None:
        self.target = target
        self.received = b""
        self.open: Optional[Try] = None
        self.timer: Optional[asyncio.TimerHandle] = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.target.connections.add(self)

    def connection_lost(self, exc: Optional[Exception]) -> None:
        self.leave()
        self.target.connections.remove(self)

    def eof_received(self) -> None:
        self.leave()

    def leave(self) -> None:
        if self.timer:
            self.timer.cancel()
        if self.open:
            self.end(self.open, "unanswered")

    def data_received(self, data: bytes) -> None:
        self.received += data
        if not self.received.endswith(b"\r\n\r\n"):
            return
        step, iteration = self.received.split(b" ")[1].decode().removeprefix("/").split("?")
        self.received = b""
        self.open = new = Try(self.target.now(), step, iteration)
        self.target.log.append(new)
        fault = self.target.fault_of(new)
        delay = fault.delay if fault else self.target.usual_time()
        self.timer = asyncio.get_running_loop().call_later(delay, self.respond, new, fault.kind if fault else "none")

    def respond(self, to: Try, misbehavior: str) -> None:
        if misbehavior == "hang":
            return
        if misbehavior == "reset":
            # A close without lingering sends RST.
            linger = struct.pack("ii", 1, 0)
            self.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            self.end(to, "reset")
            self.transport.abort()
            return
        to.first_byte = self.target.now() - to.arrival
        if misbehavior == "hang_after_headers":
            self.transport.write(GOOD_HEAD)
        elif misbehavior == "truncate":
            self.end(to, "truncated")
            self.transport.write(GOOD_HEAD + GOOD_BODY[:3])
            self.transport.close()
        elif misbehavior == "error":
            self.end(to, "error")
            self.transport.write(ERROR)
        else:
            self.end(to, "ok")
            self.transport.write(GOOD_HEAD + GOOD_BODY)

    def end(self, ended: Try, outcome: Outcome) -> None:
        ended.outcome, ended.taken = outcome, self.target.now() - ended.arrival
        self.open = None
