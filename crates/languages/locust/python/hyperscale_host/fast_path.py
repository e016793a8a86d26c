"""Decides whether the engine may send a request in Python's place.

It may only if everything between the session and the socket is known to be the stock
implementation. A slower correct request is always better than a faster different one.
"""

from __future__ import annotations

import http.client
import os
import socket
import ssl
import sys
from types import FrameType
from typing import Any

import gevent
from gevent.resolver.thread import Resolver
from geventhttpclient.connectionpool import SSLConnectionPool
from locust.clients import HttpSession, LocustHttpAdapter
from requests import PreparedRequest, Request, Session
from requests.auth import HTTPDigestAuth
from urllib3 import HTTPSConnectionPool, PoolManager, connection, poolmanager

from .patches import PatchDetector, WatchedModule

# The modules whose work the engine does.
TRANSPORT_MODULES = """
    socket _socket ssl http.client gevent.socket gevent._socketcommon gevent.resolver.thread gevent.ssl
    urllib3.connection urllib3.connectionpool urllib3.poolmanager urllib3.util.connection urllib3.util.ssl_
    requests.adapters locust.clients
""".split()
# The modules whose work `direct.py` does.
PREPARATION_MODULES = ["requests.sessions", "requests.models"]
# These methods of a session run before `direct.py` is reached, so a file may replace them.
ENTRY_METHODS = ["__init__", "request", "get", "head", "options", "post", "put", "patch", "delete"]
SKIPPED_METHODS = "send", "prepare_request", "get_adapter", "merge_environment_settings", "resolve_redirects"
# These variables change the C library or OpenSSL in ways that the engine may not follow.
TRANSPORT_VARIABLES = "LD_PRELOAD DYLD_INSERT_LIBRARIES HOSTALIASES LOCALDOMAIN OPENSSL_CONF SSLKEYLOGFILE".split()
# These hooks only read headers and send again. Others, such as that of NTLM, may need the real socket.
STOCK_HOOKS = HTTPDigestAuth.handle_401, HTTPDigestAuth.handle_redirect

CUSTOM_ADAPTER = "the session has a custom adapter"
CUSTOM_POOL = "the locustfile supplies or accesses a connection pool"
# This attribute of an adapter says why Python sends its requests. It is None for a stock adapter.
REASON = "_hyperscale_reason"


class FastPath:
    def __init__(self) -> None:
        """Records the stock state, so create it after our own patches and before the file is imported."""
        track_adapters()

        # The shared TLS context is opaque, so any code that fetches it may have changed it.
        self.process_reason = next((f"{name} is set" for name in TRANSPORT_VARIABLES if os.environ.get(name)), None)
        module_class: Any = WatchedModule
        module_class._preloaded_ssl_context = property(self.get_tls_context, self.set_tls_context)

        self.transport = PatchDetector(
            TRANSPORT_MODULES,
            with_bases(LocustHttpAdapter, PoolManager, HTTPSConnectionPool, connection.HTTPSConnection)
            + [socket.socket, ssl.SSLContext, Resolver],
            {
                "HTTPConnection.default_socket_options": connection.HTTPConnection.default_socket_options,
                "urllib3.poolmanager.pool_classes_by_scheme": poolmanager.pool_classes_by_scheme,
                "urllib3.connection.port_by_scheme": connection.port_by_scheme,
            },
        )
        # These large classes do not choose the destination, or are private bases of those above.
        self.transport.add_to_scans(http.client.HTTPResponse, *with_bases(ssl.SSLSocket, ssl.SSLContext))
        self.preparation = PatchDetector(
            PREPARATION_MODULES,
            with_bases(HttpSession, Session, Request, PreparedRequest),
            {},
            ignored=[f"locust.clients.HttpSession.{name}" for name in ENTRY_METHODS],
        )
        self.fast_client = PatchDetector(["geventhttpclient.connectionpool"], with_bases(SSLConnectionPool), {})
        self.hub = gevent.get_hub()

    def get_tls_context(self, module: Any) -> Any:
        if "_preloaded_ssl_context" not in vars(module):
            raise AttributeError("_preloaded_ssl_context")
        self.process_reason = "the locustfile accesses the shared TLS context"
        return vars(module)["_preloaded_ssl_context"]

    def set_tls_context(self, module: Any, context: Any) -> None:
        vars(module)["_preloaded_ssl_context"] = context

    def reason_against_engine(self, adapter: Any, request: Any) -> str | None:
        """Returns why Python must send this request, or None if the engine may."""
        if type(adapter) is not LocustHttpAdapter:
            return CUSTOM_ADAPTER

        reason: str | None = adapter._hyperscale_reason or self.customization(adapter, request)  # type: ignore[attr-defined]
        if reason:
            # Python's connections outlive their cause: they stay authenticated, or connected to the address
            # that a temporary patch chose. Later requests of this adapter must reuse them.
            vars(adapter)[REASON] = reason
        return reason

    def reason_against_fast_client(self) -> str | None:
        """Returns why Python must send the requests of `FastHttpUser`, or None."""
        patched = self.fast_client.patched_name()
        return f"`{patched}` is patched" if patched else self.reason_against_sockets()

    def reason_against_sockets(self) -> str | None:
        """Returns why no client may leave its connections to the engine, or None."""
        if self.process_reason:
            return self.process_reason
        if patched := self.transport.patched_name():
            return f"`{patched}` is patched"

        resolver = self.hub.resolver
        if type(resolver) is not Resolver or "getaddrinfo" in resolver.__dict__:
            return "gevent has a custom resolver"
        return None

    def customization(self, adapter: Any, request: Any) -> str | None:
        if reason := self.reason_against_sockets():
            return reason
        if adapter.max_retries.total != 0:
            return "the adapter retries requests"

        hooks = request.hooks.get("response") or ()
        for hook in [hooks] if callable(hooks) else hooks:
            if getattr(hook, "__func__", None) not in STOCK_HOOKS:
                return "a response hook or an `auth` handler may need the real connection"
        return None

    def can_prepare(self, session: Any) -> bool:
        """Whether `direct.py` prepares the requests of this session as the library would."""
        return (
            type(session) is HttpSession
            and not (session.auth or session.params or session.proxies or session.stream or session.cert)
            and not (session.trust_env or session.hooks.get("response") or len(session.adapters) != 2)
            and session.__dict__.keys().isdisjoint(SKIPPED_METHODS)
            and self.preparation.patched_name() is None
        )


def with_bases(*classes: type) -> list[type]:
    """Leaves out the classes that are written in C, which cannot be patched."""
    bases = dict.fromkeys(base for kind in classes for base in kind.__mro__)
    return [base for base in bases if base.__module__ not in ("builtins", "_socket", "_ssl")]


def track_adapters() -> None:
    """Makes each of Locust's adapters remember whether the locustfile has customized it."""
    initialize = LocustHttpAdapter.__init__

    def initialize_tracked(adapter: Any, pool_manager: Any, *more: Any, **named: Any) -> None:
        initialize(adapter, pool_manager, *more, **named)
        if not (more or named):
            vars(adapter)[REASON] = None if pool_manager is None else CUSTOM_POOL

    LocustHttpAdapter.__init__ = initialize_tracked  # type: ignore[assignment]
    LocustHttpAdapter.__setattr__ = set_adapter_attribute
    LocustHttpAdapter.poolmanager = property(get_pool_manager, set_pool_manager)  # type: ignore[assignment]
    setattr(LocustHttpAdapter, REASON, CUSTOM_ADAPTER)


def set_adapter_attribute(adapter: Any, name: str, value: Any) -> None:
    object.__setattr__(adapter, name, value)
    if not name.startswith("_hyperscale"):
        vars(adapter)[REASON] = CUSTOM_ADAPTER


def get_pool_manager(adapter: Any) -> Any:
    """Code that holds the pool manager can change or clear it at any time, so fetching it counts as a change."""
    if "poolmanager" not in vars(adapter):
        raise AttributeError("poolmanager")

    caller: FrameType | None = sys._getframe(1)
    while caller and caller.f_globals.get("__name__") in ("requests.adapters", "locust.clients"):
        caller = caller.f_back
    if not (caller and caller.f_globals.get("__package__") == __package__):
        vars(adapter)[REASON] = adapter._hyperscale_reason or CUSTOM_POOL
    return vars(adapter)["poolmanager"]


def set_pool_manager(adapter: Any, manager: Any) -> None:
    vars(adapter)["poolmanager"] = manager
