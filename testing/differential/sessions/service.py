"""What the contract needs from the server of a protocol."""

from abc import abstractmethod
from dataclasses import dataclass

from ..daemons import Server
from ..reports import Json

PASSWORDS = {"ann": "ann-secret", "bob": "bob-secret"}


@dataclass(frozen=True)
class Login:
    """Either part can be a template."""

    user: str
    password: str

    @property
    def settings(self) -> Json:
        return {"user": self.user, "password": self.password}

    @property
    def token(self) -> str:
        return f"{self.user}.{self.password}"


@dataclass(frozen=True)
class Arrival:
    """A call that the server has accepted, with the user whose session carried it."""

    user: str
    label: str


class Service(Server):
    """A server with the accounts of `PASSWORDS`."""

    has_logins = True

    @abstractmethod
    def steps(self, login: Login, label: str) -> list[Json]:
        """Returns steps that deliver `label` to the server exactly once."""

    @abstractmethod
    def arrivals(self) -> list[Arrival]:
        """Reads the server's own data or log."""

    def files(self) -> dict[str, str]:
        """Returns the contents of the files that the steps name."""
        return {}

    def fail(self) -> None:
        self.programs[0].stop(self.crash)

    def recover(self) -> None:
        """Returns as soon as a new client could use the service again."""
        self.programs[0].start()
        self.await_start()
