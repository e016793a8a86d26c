"""A target that misbehaves as a case says, and logs each try."""

import threading
import time
from collections import Counter
from dataclasses import dataclass
from random import Random
from typing import Literal, Optional

from ..recording import Connection, Request
from .case import Case, Fault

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
        self.lock = threading.Lock()
        self.random = Random(case.seed)
        self.start: Optional[float] = None
        self.candidates: Counter[Fault] = Counter()
        self.lasting: dict[tuple[str, str], Fault] = {}

    def respond(self, request: Request, connection: Connection) -> None:
        step, iteration = request.target.removeprefix("/").split("?")
        with self.lock:
            attempt = Try(self.now(), step, iteration)
            self.log.append(attempt)
            fault = self.fault_of(attempt)
            delay = fault.delay if fault else self.usual_time()
        misbehavior = fault.kind if fault else None

        has_client_left = connection.wait_for_client(None if misbehavior == "hang" else delay)
        # The time is taken before anything is sent, because the oracle relies on a client not seeing a response sooner.
        attempt.taken = self.now() - attempt.arrival
        if has_client_left:
            return
        if misbehavior == "reset":
            attempt.outcome = "reset"
            connection.reset()
            return

        attempt.first_byte = attempt.taken
        if misbehavior == "hang_after_headers":
            connection.send(GOOD_HEAD)
            connection.wait_for_client()
            attempt.taken = self.now() - attempt.arrival
        elif misbehavior == "truncate":
            attempt.outcome = "truncated"
            connection.send(GOOD_HEAD + GOOD_BODY[:3])
            connection.close()
        elif misbehavior == "error":
            attempt.outcome = "error"
            connection.send(ERROR)
        else:
            attempt.outcome = "ok"
            connection.send(GOOD_HEAD + GOOD_BODY)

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
