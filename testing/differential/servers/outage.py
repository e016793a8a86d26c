"""Lets VUs wait for the end of a restart, so that they also have steps after it."""

import threading
from abc import ABC, abstractmethod

from ..recording import Connection, RecordingServer, Request, Response
from ..reports import Json


class Service(ABC):
    """An HTTP endpoint through which the VUs of a test synchronize with this process."""

    def __init__(self) -> None:
        self.server = RecordingServer(self.respond)

    @abstractmethod
    def decide(self, request: Request) -> bool:
        """Returns true for the status 200, and false for 204. It may block."""

    def respond(self, request: Request, _connection: Connection) -> Response:
        return Response(200 if self.decide(request) else 204)

    def step(self, path: str) -> Json:
        return {"name": path.replace("/", ""), "post": f"{self.server.url}/{path}", "timeout": "7m"}

    def close(self) -> None:
        self.server.close()


class Outage(Service):
    def __init__(self) -> None:
        self.has_begun = False
        self.is_over = threading.Event()
        super().__init__()

    @property
    def waiting_vus(self) -> int:
        return len(self.server.requests)

    def decide(self, request: Request) -> bool:
        return self.is_over.wait(400)
