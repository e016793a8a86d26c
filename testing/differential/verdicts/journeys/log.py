"""What the target of a journey has seen and done. Times are in seconds since the first request."""

import threading
import time
from dataclasses import dataclass

# The status of an attempt whose connection the target has reset.
RESET = 0


@dataclass
class Entry:
    """An attempt of a request, or the broadcast of a message, whose step is `delivery`."""

    step: str
    # A request for a shared token has the VU `shared`.
    vu: str
    # It is empty for entries that are not part of an iteration's HTTP steps.
    iteration: str
    arrival: float
    # The time of the response, or the time at which the client left.
    end: float
    # It is None if the target has not responded, or has not delivered the message.
    status: int | None = None

    @property
    def taken(self) -> float:
        return self.end - self.arrival

    @property
    def is_refused(self) -> bool:
        return self.status not in (200, None)


class Log:
    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.start = 0.0
        self.lock = threading.Lock()

    def now(self) -> float:
        return time.monotonic() - self.start

    def begin(self, step: str, vu: str, iteration: str = "") -> Entry:
        with self.lock:
            if not self.entries:
                self.start = time.monotonic()
            now = self.now()
            entry = Entry(step, vu, iteration, now, now)
            self.entries.append(entry)
        return entry

    def finish(self, entry: Entry, status: int | None) -> None:
        """Must precede the response, because the oracle relies on a client not seeing it sooner."""
        entry.end = self.now()
        entry.status = status
