"""Lets the engine send the requests of `HttpUser`. Cookies and redirects stay in Python.

Each call takes one of three paths: `direct` for ordinary arguments, `prepared` by the library for
most others, and `python` if only the library can send it. `fast_path.py` has the rules.
"""

from __future__ import annotations

from typing import Any

from gevent import getcurrent
from locust.clients import HttpSession, LocustHttpAdapter
from requests import RequestException, Session
from requests.adapters import HTTPAdapter
from requests.cookies import extract_cookies_to_jar

from . import direct, failures, fast_sockets, frames, python_clients, recording, redirects, replaced_hosts, responses
from .fast_path import CUSTOM_ADAPTER, FastPath
from .link import Link
from .recording import Call
from .sender import BODY_BYTES_MAX, DECLINED_HOST, NO_TIMEOUTS, Pool, Sender, timeouts_of

ORDINARY = frozenset(["params", "data", "json", "headers", "timeout", "allow_redirects", "verify"])
# The arguments of `HTTPAdapter.send` that only Python supports, each with the reason for the summary.
PYTHON_ARGUMENTS = {
    "stream": "their responses are streamed",
    "cert": "they have a client certificate",
    "proxies": "a proxy is configured",
}


class Client:
    def __init__(self, sender: Sender) -> None:
        self.sender = sender
        # Hosts whose TLS or HTTP only the library accepts, each with the value of `verify`.
        self.declined: set[tuple[str, Any]] = set()
        self.fast_path = FastPath()

    def exchange(self, call: Call, adapter: Any, request: Any, timeout: Any, verify: Any, is_direct: bool) -> Any:
        """The response; None if the engine has sent nothing."""
        sender = self.sender
        seat = sender.seat_for(call, request.url)
        parts = direct.plain_parts(request.url) or direct.parts_of(request.url)
        if not (seat and parts):
            return None
        if reason := self.fast_path.reason_against_engine(adapter, request):
            sender.report_reason(call, reason)
            return None

        host, target, path, url = parts
        timeouts = NO_TIMEOUTS if timeout is None else timeouts_of(timeout)
        trust = sender.trust(verify) if url.startswith(b"https") else 0
        wire = direct.serialize(request, host, target)
        if not (wire and timeouts) or trust is None or len(wire[1]) > BODY_BYTES_MAX:
            sender.report_reason(call, "they have a streamed body, or an unusual header, `timeout`, or `verify`")
            return None
        if self.declined and (host, verify) in self.declined:
            sender.report_reason(call, DECLINED_HOST)
            return None

        if adapter._hyperscale_pool is None:
            adapter._hyperscale_pool = Pool(sender.link, seat.number)
        call.name = call.name or path
        route = adapter._hyperscale_pool.number, trust, is_direct, *timeouts
        ending, status, until_head, head, body, message = sender.send(call, seat, route, url, wire)

        if ending == frames.COMPLETE:
            return responses.build(adapter, request, until_head, status, head, body)
        if ending == frames.DECLINED:
            self.declined.add((host, verify))
            return None
        response = failures.replay(request, timeout, ending, head, body, message.decode())
        if not head:  # The library accepts a head that the engine finds invalid.
            self.declined.add((host, verify))
        return response

    def request_directly(self, call: Call, session: Any, method: str, url: str, arguments: dict[str, Any]) -> Any:
        """The response; None if the library has to prepare the request."""
        if not (ORDINARY.issuperset(arguments) and self.fast_path.can_prepare(session) and type(method) is str):
            return None
        request = direct.prepare(session, method, url, arguments)
        if request is None:
            return None
        timeout, verify = arguments.get("timeout"), arguments.get("verify")
        verify = session.verify if verify is None else verify
        adapter = session.adapters.get("https://" if request.url[4] == "s" else "http://")
        response = self.exchange(call, adapter, request, timeout, verify, True)
        if response is None:
            return None
        if 300 <= response.status_code < 400 or not response._content_consumed:
            # The library continues as if it had sent the request.
            request._cookies, request._hyperscale_response = direct.copy_of(session.cookies), response
            follows = arguments.get("allow_redirects", True)
            return with_own_times(session.send(request, timeout=timeout, verify=verify, allow_redirects=follows))
        if response._wire_has_cookies:
            extract_cookies_to_jar(session.cookies, request, response.raw)
        return response


def with_own_times(response: Any) -> Any:
    for it in (*response.history, response):
        if "_wire_seconds" in it.__dict__:
            it.elapsed = responses.elapsed(it)
    return response


def install(link: Link, header_words: redirects.HeaderWords) -> None:
    """Call this before the locustfile is imported, so that its own patches come on top."""
    sender = Sender(link)
    calls, request, send_safely = recording.calls, HttpSession.request, HttpSession._send_request_safe_mode

    def request_named(session: Any, method: str, url: str, name: Any = None, *more: Any, **named: Any) -> Any:
        session._hyperscale_name = name or session.request_name
        response = request(session, method, url, name, *more, **named)
        call, event = response.__dict__.get("_hyperscale_call"), response.__dict__.get("request_meta")
        if call and event and not call.is_python:
            event["response_time"], call.is_shown = call.milliseconds, True
        elif call and event and not (call.has_fired or call.is_counted):
            call.hold(event, bool(named.get("stream") or session.stream))
        return response

    def send_counted(session: Any, method: str, url: str, **named: Any) -> Any:
        seat = getattr(session.user, "_hyperscale_seat", None)
        call = Call(link, seat, method, session._hyperscale_name, url)
        response = call.make(send_call, session, named)
        # An adapter of the file may have sent all of it, or its end.
        if not call.is_open or (response.status_code and "_wire_head" not in response.__dict__):
            if any(type(adapter) is not LocustHttpAdapter for adapter in session.adapters.values()):
                sender.report_reason(call, CUSTOM_ADAPTER)
            call.leave_to_python()
        response._hyperscale_call = call
        return response

    def send_call(call: Call, session: Any, named: dict[str, Any]) -> Any:
        try:
            response = client.request_directly(call, session, call.method, call.url, named)
        except RequestException as error:
            call.error = error
            return send_safely(session, call.method, call.url, **named)
        return send_safely(session, call.method, call.url, **named) if response is None else response

    def request_by_library(session: Any, method: str, url: str, *more: Any, **named: Any) -> Any:
        call = calls.get(getcurrent())
        if call and call.error:
            raise vars(call).pop("error")
        return with_own_times(Session.request(session, method, url, *more, **named))

    def send(adapter: Any, request: Any, *more: Any, **named: Any) -> Any:
        response, call, get = request.__dict__.pop("_hyperscale_response", None), calls.get(getcurrent()), named.get
        if response is None and call and not more:
            if argument := next(filter(get, PYTHON_ARGUMENTS), None):
                sender.report_reason(call, PYTHON_ARGUMENTS[argument])
            else:
                response = client.exchange(call, adapter, request, get("timeout"), get("verify", True), False)
        if response is not None:
            return response
        if call:
            call.leave_to_python()
        return HTTPAdapter.send(adapter, request, *more, **named)

    def close(adapter: Any) -> None:
        adapter._hyperscale_pool = None
        HTTPAdapter.close(adapter)

    between = {"request": request_by_library, "_hyperscale_name": None, "_hyperscale_cookies": (None, None)}
    HttpSession.__bases__ = (type("Session", (Session,), between),)
    HttpSession.request, HttpSession._send_request_safe_mode = request_named, send_counted  # type: ignore[assignment]
    LocustHttpAdapter.send, LocustHttpAdapter.close, LocustHttpAdapter._hyperscale_pool = send, close, None  # type: ignore[assignment, attr-defined]
    responses.install()
    recording.install(link)
    redirects.install(header_words)
    fast_sockets.install(sender, lambda: client.fast_path.reason_against_fast_client())
    python_clients.install(link)
    replaced_hosts.install()

    # The client comes last, because it treats all later patches as those of the locustfile.
    client = Client(sender)
