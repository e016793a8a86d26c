"""A target that logs each request with its worker, and can hold a phase until the fault has happened."""

import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import parse_qsl

from ..recording import Connection, Request, Response
from ..senders import workers_by_port


@dataclass
class Entry:
    """A line of the log."""

    at: float  # By `time.time()`, because the API gives the start of a job on that clock.
    phase: str
    connection: int
    worker: str | None = None  # Known if the connection was open when `identify_senders` looked.
    query: Mapping[str, str] = field(default_factory=dict)


def entries_of(log: Sequence[Entry], phase: str) -> list[Entry]:
    return sorted((entry for entry in log if entry.phase == phase), key=lambda entry: entry.at)


class Target:
    def __init__(self, held_phase: str | None) -> None:
        self.held_phase = held_phase
        self.released = threading.Event()
        self.log: list[Entry] = []
        self.server_port = 0
        # This keeps closed connections alive, so that no two have the same `id`.
        self.connections: dict[int, Connection] = {}
        self.senders: dict[int, str | None] = {}

    def respond(self, request: Request, connection: Connection) -> Response:
        self.server_port = request.server.port
        self.connections[id(connection)] = connection
        phase, _, query = request.target.removeprefix("/").partition("?")
        self.log.append(Entry(time.time(), phase, id(connection), query=dict(parse_qsl(query))))

        if phase == self.held_phase:
            self.released.wait()
        return Response()

    def identify_senders(self, worker_pids: Mapping[str, int]) -> None:
        """Adds workers to the log. Doing that in `respond` would delay responses enough to disturb the load."""
        new_entries = [entry for entry in self.log if entry.connection not in self.senders]
        if new_entries:
            workers = workers_by_port(self.server_port, worker_pids)
            for entry in new_entries:
                self.senders[entry.connection] = workers.get(self.connections[entry.connection].client.port)

        for entry in self.log:
            entry.worker = self.senders.get(entry.connection)
