"""Lets the engine send and time the requests of `FastHttpUser`.

Its library still builds each request, parses the response, and decides about redirects and retries.
Only its sockets are replaced, each by one connection of the engine.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any

import gevent.ssl
from gevent import Timeout, getcurrent
from geventhttpclient.connectionpool import ConnectionPool, SSLConnectionPool
from locust.contrib import fasthttp

from . import failures, frames
from .recording import Call, calls
from .sender import BODY_BYTES_MAX, DECLINED_HOST, Pool, Sender, timeouts_of
from .users import Seat

# With these, a response can arrive before the end of the request, or never end.
INTERACTIVE_HEADERS = frozenset(["expect", "transfer-encoding", "upgrade"])
STATUSES_WITHOUT_BODY = 204, 304
STREAMED = "they have a streamed body or response, or an unusual header"
CUSTOM_CONNECTIONS = "their connections have a proxy, custom TLS, or several users"


class Route:
    """What the engine needs to know about the connections of one pool of the library."""

    def __init__(self, pool: Any, seat: Seat, sender: Sender) -> None:
        is_tls = isinstance(pool, SSLConnectionPool)
        host = pool._connection_host
        host = f"[{host}]" if ":" in host and not host.startswith("[") else host
        self.url = f"{'https' if is_tls else 'http'}://{host}:{pool._connection_port}"
        self.seat = seat
        self.idle: list[EngineSocket] = []

        verify = vars(pool).get("_hyperscale_verify")
        self.trust = 0 if not is_tls else None if verify is None else sender.trust(verify)
        self.timeouts = timeouts_of((pool.connection_timeout, pool.network_timeout))
        is_stock = type(pool) in (ConnectionPool, SSLConnectionPool) and not (pool._use_proxy or pool.disable_ipv6)
        # Once Python has a connection of this pool, later requests must reuse it.
        self.reason = None if is_stock and self.timeouts and self.trust is not None else CUSTOM_CONNECTIONS


class EngineSocket:
    """Collects a request, and has the engine send it when the library first reads."""

    def __init__(self, sender: Sender, route: Route, pool: Any) -> None:
        self.sender, self.route, self.open_real = sender, route, pool._create_socket
        self.connection: Pool | None = Pool(sender.link, route.seat.number)
        self.call: Call | None = None
        self.unsent: list[bytes] = []
        self.unread, self.read_bytes = b"", 0
        self.error: Exception | None = None
        # The socket that has taken over, after the engine has declined.
        self.real: Any = None

    def sendall(self, data: bytes) -> None:
        self.unsent.append(data)

    def recv(self, size: int) -> Any:
        if self.unsent and self.call and self.connection:
            self.exchange(self.call, self.connection)
        if self.real:
            return self.real.recv(size)

        part = self.unread[self.read_bytes : self.read_bytes + size]
        self.read_bytes += len(part)
        if self.error and not part:
            raise self.error
        return part

    def exchange(self, call: Call, connection: Pool) -> None:
        request, route = b"".join(self.unsent), self.route
        self.unsent, self.call = [], None
        body_at = request.find(b"\r\n\r\n") + 4
        method, target, _ = request[:body_at].split(b" ", 2)

        fields = connection.number, route.trust, False, *(route.timeouts or ())
        wire = request[:body_at], request[body_at:]
        call.is_given_up = False  # The library may try again after a timeout.
        try:
            reply = self.sender.send(call, route.seat, fields, route.url.encode() + target, wire)
        except Timeout:  # Locust turns it into a failed response.
            call.give_up(frames.TIMED_OUT)
            raise

        if reply.ending == frames.DECLINED:
            route.reason = DECLINED_HOST
            call.leave_to_python()
            self.real = self.open_real()
            self.real.sendall(request)
            return

        has_body = method != b"HEAD" and reply.status not in STATUSES_WITHOUT_BODY
        self.unread = failures.as_received(reply.head, reply.body, has_body and reply.ending == frames.COMPLETE)
        self.read_bytes = 0
        self.error = None if reply.ending == frames.COMPLETE else error_of(reply.ending, reply.message.decode())
        if reply.ending == frames.MALFORMED and not reply.head:  # The library may accept such a head.
            route.reason = DECLINED_HOST

    def close(self) -> None:
        self.connection = None
        if self.real:
            self.real.close()


def error_of(ending: int, message: str) -> Exception | None:
    """Locust counts only the errors of sockets as failed requests."""
    return OSError(message) if ending == frames.MALFORMED else failures.error_of(ending, message)


def is_ordinary(session: Any, arguments: dict[str, Any]) -> bool:
    """Whether the library writes the whole request at once."""
    payload = arguments.get("payload")
    is_whole = payload is None or isinstance(payload, (str, bytes, Mapping))
    if not is_whole or len(payload or "") > BODY_BYTES_MAX or arguments.get("files"):
        return False
    names = *(arguments.get("headers") or ()), *session.client.default_headers
    return INTERACTIVE_HEADERS.isdisjoint(str(name).lower() for name in names)


def note_tls_settings() -> None:
    """Makes each pool with Locust's own TLS settings remember the CAs that it trusts."""
    initialize = SSLConnectionPool.__init__
    insecure_factory, verifying_factory = fasthttp.insecure_ssl_context_factory, gevent.ssl.create_default_context

    @wraps(initialize)
    def initialize_noted(pool: Any, *more: Any, **named: Any) -> None:
        options = dict(named.get("ssl_options") or {})
        initialize(pool, *more, **named)

        if options.pop("server_hostname", pool._connection_host) != pool._connection_host or options:
            return
        factory, is_insecure = named.get("ssl_context_factory"), named.get("insecure")
        if factory is insecure_factory and is_insecure:
            pool._hyperscale_verify = False
        elif factory is verifying_factory and not is_insecure:
            pool._hyperscale_verify = pool.default_options["ca_certs"]

    SSLConnectionPool.__init__ = initialize_noted  # type: ignore[assignment]


def install(sender: Sender, reason_against_engine: Callable[[], str | None]) -> None:
    pool_class: Any = ConnectionPool
    session_class: Any = fasthttp.FastHttpSession
    get_real, return_real, close_real = pool_class.get_socket, pool_class.return_socket, pool_class.close
    send_safely = session_class._send_request_safe_mode

    def send_noted(session: Any, method: str, url: str, **named: Any) -> Any:
        call = calls.get(getcurrent())
        if call and (call.is_stream or not is_ordinary(session, named)):
            sender.report_reason(call, STREAMED)
            call.leave_to_python()
        elif call and getattr(session.user, "client_pool", None):
            sender.report_reason(call, CUSTOM_CONNECTIONS)
            call.leave_to_python()

        response = send_safely(session, method, url, **named)
        if call and (call.is_open or call.is_given_up):
            response._hyperscale_call = call
        return response

    def route_for(pool: Any, call: Call) -> Route | None:
        if not (call.is_fast and call.seat) or pool._closed:
            return None
        route: Route = pool._hyperscale_route or Route(pool, call.seat, sender)
        pool._hyperscale_route = route
        if not sender.seat_for(call, route.url):
            return None

        route.reason = route.reason or (CUSTOM_CONNECTIONS if route.seat is not call.seat else reason_against_engine())
        if route.reason:
            sender.report_reason(call, route.reason)
        return None if route.reason else route

    def get_socket(pool: Any) -> Any:
        call = calls.get(getcurrent())
        route = call and route_for(pool, call)
        if not route:
            if call and call.is_fast:
                call.leave_to_python()
            return get_real(pool)

        pool._semaphore.acquire()
        sock = route.idle.pop() if route.idle else EngineSocket(sender, route, pool)
        sock.call = call
        return sock

    def return_socket(pool: Any, sock: Any) -> None:
        if type(sock) is not EngineSocket:
            return_real(pool, sock)
        elif sock.real:
            return_real(pool, sock.real)
        else:
            sock.unread = b""
            if not pool._closed:
                sock.route.idle.append(sock)
            pool._semaphore.release()

    def close(pool: Any) -> None:
        if pool._hyperscale_route:
            pool._hyperscale_route.idle.clear()
        close_real(pool)

    note_tls_settings()
    session_class._send_request_safe_mode = send_noted
    pool_class.get_socket, pool_class.return_socket, pool_class.close = get_socket, return_socket, close
    pool_class._hyperscale_route = None
