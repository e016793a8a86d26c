"""What the suite needs from a generated case and from a fixed example."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from random import Random
from typing import Any

from ..reports import Json, Report
from .outage import Outage
from .proxy import Proxy

# An example takes the type of server that it is registered for.
Example = Callable[[Any], None]


class Case(ABC):
    proxy_class: type[Proxy] = Proxy
    # Whether the test may end in the middle of its iterations.
    can_be_cut: bool
    # About how many chunks of data pass the proxy. `test` sets it.
    chunks: int

    def __init__(self, random: Random) -> None:
        self.random = random

    @abstractmethod
    def test(self, address: str, outage: Outage | None) -> Json:
        """Generates a test that reaches the server at `address`."""

    @abstractmethod
    def differences(self, report: Report, is_calm: bool) -> list[str]:
        """Compares the report with the server's data. A calm run had no faults."""

    @abstractmethod
    def counts(self, report: Report) -> dict[str, int]:
        """Returns statistics for the final report, after `differences` has run."""

    def close(self) -> None:  # noqa: B027
        """Stops the services that the case has started, if any."""


class Examples:
    """The fixed cases of one module, by the name of their server."""

    def __init__(self) -> None:
        self.by_server: dict[str, list[Example]] = {}

    def on(self, *servers: str) -> Callable[[Example], Example]:
        def register(example: Example) -> Example:
            for server in servers:
                self.by_server.setdefault(server, []).append(example)
            return example

        return register
