"""A target that injects the faults of a case, and logs each attempt."""

import json
import re
import threading
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from random import Random
from urllib.parse import parse_qsl

from ..recording import Connection, Request
from ..senders import sending_worker
from .case import CAPTURES, CHECKS, MESSAGE_CHECK, Case, Fault, FaultKind

# Error responses quote the ID of their attempt, by which an example can be traced to the log.
FIRST_ID = 7_000_000
QUOTED_ID = re.compile(r"order (7\d{6})\b")


@dataclass
class Attempt:
    """A line of the log."""

    id: int
    arrival_ms: float  # Since Hyperscale was started.
    vu: str
    iteration: int
    step: str
    status: int | None = 200
    fault: FaultKind | None = None
    name: str = ""  # As in `Fault`.


class Target:
    def __init__(self, case: Case, worker_pids: Mapping[str, int], started_at: float) -> None:
        self.case = case
        self.worker_pids = worker_pids
        self.started_at = started_at
        self.lock = threading.Lock()
        self.log: list[Attempt] = []
        self.attempts_by_url: Counter[str] = Counter()
        self.worker_of_vu: dict[str, str] = {}

    def respond(self, request: Request, connection: Connection) -> None:
        step, _, query = request.target.removeprefix("/").partition("?")
        fields = dict(parse_qsl(query))
        arrival_ms = (request.arrived_at - self.started_at) * 1000
        with self.lock:
            attempt = Attempt(FIRST_ID + len(self.log), arrival_ms, fields["vu"], int(fields["iteration"]), step)
            self.log.append(attempt)
            self.attempts_by_url[request.target] += 1
            # Each attempt has its own generator, so that its fault does not depend on the order of arrival.
            random = Random(f"{self.case.seed} {request.target} {self.attempts_by_url[request.target]}")

        if self.worker_pids and attempt.vu not in self.worker_of_vu:
            if worker := sending_worker(request, self.worker_pids):
                self.worker_of_vu[attempt.vu] = worker

        if fault := self.choose_fault(attempt, random):
            attempt.fault = fault.kind
            attempt.name = fault.name
            attempt.status = status_of(fault, random)

        if attempt.fault == "reset":
            connection.reset()
        elif attempt.fault == "hang":
            connection.wait_for_client()
        else:
            # `Response` knows only the registered status codes.
            body = body_of(attempt, random)
            connection.send(f"HTTP/1.1 {attempt.status} Status\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    def choose_fault(self, attempt: Attempt, random: Random) -> Fault | None:
        for fault in self.case.faults:
            is_active = fault.step == attempt.step and attempt.iteration in fault.iterations
            if is_active and random.random() < fault.probability:
                return fault
        return None


def status_of(fault: Fault, random: Random) -> int | None:
    if fault.kind in ("reset", "hang"):
        return None
    return random.randrange(400, 600) if fault.kind == "any_status" else fault.status


def body_of(attempt: Attempt, random: Random) -> str:
    fields = dict.fromkeys([*CHECKS, *CAPTURES, MESSAGE_CHECK], "yes")
    order = f"order {attempt.id}"

    if attempt.status != 200:
        # Some error responses also fail the checks and captures, which must not split the row of their status.
        return json.dumps({"error": order, **(fields if random.random() < 0.7 else {})})

    if attempt.name in CAPTURES:
        del fields[attempt.name]
    elif attempt.fault == "content":
        fields[attempt.name] = f"{order} fails {attempt.name}"
    elif attempt.fault == "message":
        fields[MESSAGE_CHECK] = f"{order} is {attempt.name}"
    elif attempt.fault == "unique_message":
        # The words have no hexadecimal digits, so they cannot be taken for IDs.
        words = ["".join(random.choices("ghiklmnoprstu", k=6)) for _ in range(random.choice([3, 3, 3, 200]))]
        fields[MESSAGE_CHECK] = f"{order} {words[0]}\n{' '.join(words[1:])}"
    return json.dumps(fields)
