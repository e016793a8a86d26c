"""Keeps all load away from the `host` of a user class after `--host` has replaced it.

Absolute URLs, links, and redirects could still lead there. Every client in Python looks up a host before it connects,
so the lookup refuses such a host, and the engine leaves those requests to Python.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from functools import lru_cache, wraps
from typing import Any
from urllib.parse import urlsplit

import gevent.socket
from locust import events
from locust.env import Environment

# A site has both of these ports, and the local machine has all of these names.
STANDARD_PORTS = {"http": 80, "https": 443, "ws": 80, "wss": 443}
LOCALHOST = "localhost", "127.0.0.1", "::1"

# The `host` of each user class, as the locustfile has it.
written_hosts: set[str] = set()
# This is the environment of the test, once Locust has loaded the file.
environment: Environment | None = None


def server_at(host: str, port: int) -> tuple[str, int]:
    """Returns the same pair for all addresses of one site."""
    name = host.lower().rstrip(".")
    return "localhost" if name in LOCALHOST else name, 80 if port in STANDARD_PORTS.values() else port


def server_of(url: str) -> tuple[str, int] | None:
    """A `host` may be any text, if the user class has a custom client."""
    try:
        parts = urlsplit(url)
        port = parts.port or STANDARD_PORTS.get(parts.scheme)
    except ValueError:
        return None
    return server_at(parts.hostname, port) if parts.hostname and port else None


@lru_cache(maxsize=16)
def servers_replaced_by(new_host: str | None) -> frozenset[tuple[str, int]]:
    if not new_host:
        return frozenset()
    return frozenset(server for server in map(server_of, written_hosts) if server and server != server_of(new_host))


def replaced_servers() -> frozenset[tuple[str, int]]:
    """The web UI can choose another host for each run."""
    return servers_replaced_by(environment.host) if environment else frozenset()


def is_replaced(url: str) -> bool:
    replaced = replaced_servers()
    return bool(replaced) and server_of_origin(url[: url.find("/", len("https://")) + 1] or url) in replaced


# Most requests go to a few origins, which are therefore parsed once.
server_of_origin = lru_cache(maxsize=1024)(server_of)


def remember_hosts(**event: Any) -> None:
    """A locustfile may fire `init` again, for an environment of its own."""
    global environment
    if environment is None:
        loaded: Environment = event["environment"]
        written_hosts.update(kind.host for kind in loaded.user_classes if isinstance(kind.host, str))
        environment = loaded


def refusing_replaced_hosts(look_up: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(look_up)
    def getaddrinfo(host: Any, port: Any, *more: Any, **named: Any) -> Any:
        if isinstance(host, str) and isinstance(port, int) and server_at(host, port) in replaced_servers():
            raise OSError(f"not sent: --host has replaced {host}:{port}, but a URL still leads there")
        return look_up(host, port, *more, **named)

    return getaddrinfo


def install() -> None:
    events.init.add_listener(remember_hosts)
    for module in (socket, gevent.socket):
        vars(module)["getaddrinfo"] = refusing_replaced_hosts(module.getaddrinfo)
