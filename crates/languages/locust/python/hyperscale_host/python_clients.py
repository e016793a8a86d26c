"""Finds what the events leave out about requests that Python sends: retries, and calls without an event."""

from __future__ import annotations

import sys
from functools import wraps
from http.client import HTTPException
from time import perf_counter
from typing import Any

from gevent import Timeout, getcurrent
from geventhttpclient.connectionpool import ConnectionPool
from geventhttpclient.useragent import CompatRequest, UserAgent
from locust import clients
from locust.contrib import fasthttp
from locust.stats import RequestStats
from urllib3.exceptions import HTTPError
from urllib3.util import Retry

from . import frames
from .errors import caller
from .link import Link
from .recording import Call, calls

STREAM_FAILURES = OSError, HTTPException, HTTPError, Timeout


def follow_fast_calls(link: Link) -> None:
    request = fasthttp.FastHttpSession.request

    def request_counted(session: Any, method: str, url: str, name: Any = None, *more: Any, **named: Any) -> Any:
        call = Call(link, getattr(session.user, "_hyperscale_seat", None), method, name, url)
        call.name = name or getattr(session, "request_name", None) or url
        call.is_fast, call.is_stream = True, bool(named.get("stream") or more)
        call.retries = -1  # Its first socket is no retry.
        response = call.make(lambda *_: request(session, method, url, name, *more, **named), session, named)
        if event := response.__dict__.get("request_meta"):
            response._hyperscale_call = event["response"]._hyperscale_call = call
            if call.is_open:
                event["response_time"], call.is_shown = call.milliseconds, True
            elif not (call.is_counted or call.is_given_up):
                call.hold(event, bool(named.get("stream")))
        return response

    fasthttp.FastHttpSession.request = request_counted  # type: ignore[assignment]


def count_retries(owner: Any, name: str, change: int) -> None:
    """Changes the retries of the current call whenever a method returns."""
    real = getattr(owner, name)

    @wraps(real)
    def counted(*more: Any, **named: Any) -> Any:
        result = real(*more, **named)
        if call := calls.get(getcurrent()):
            call.retries += change
        return result

    setattr(owner, name, counted)


def follow_failed_attempts() -> None:
    """Both of these methods raise an error unless the library may try again."""
    retry_class: Any = Retry
    agent_class: Any = UserAgent
    increment = retry_class.increment
    handle_error = agent_class._handle_error

    @wraps(increment)
    def increment_noted(*more: Any, **named: Any) -> Any:
        remaining = increment(*more, **named)
        if call := calls.get(getcurrent()):
            attempt = remaining.history[-1]
            call.retries += 1
            call.note_failed_attempt(attempt.error, attempt.status or 0)
        return remaining

    @wraps(handle_error)
    def handle_error_noted(*more: Any, **named: Any) -> Any:
        error = handle_error(*more, **named)
        if call := calls.get(getcurrent()):
            call.note_failed_attempt(error, 0)
        return error

    retry_class.increment = increment_noted
    agent_class._handle_error = handle_error_noted


def follow_blocks(manager: Any) -> None:
    """Locust fires no event if an exception ends a `with` block, such as that of a broken stream."""
    leave = manager.__exit__

    def leave_counted(response: Any, kind: Any, error: Any, trace: Any) -> Any:
        is_handled = leave(response, kind, error, trace)
        if kind and (call := response.__dict__.get("_hyperscale_call")) and call.event:
            if call.is_stream and isinstance(error, STREAM_FAILURES):
                call.event = {**call.event, "exception": error, "response_time": (perf_counter() - call.start) * 1000}
            call.give_up()
        return is_handled

    manager.__exit__ = leave_counted


def warn_of_bypass(link: Link, name: str) -> None:
    real = getattr(RequestStats, name)

    def log(*more: Any, **named: Any) -> None:
        if link.is_open and sys._getframe(1).f_globals.get("__name__") != "locust.runners":
            setattr(RequestStats, name, real)
            what = f"`stats.{name}`{caller()} reaches only Locust's tables, not this report or its thresholds"
            link.say(frames.WARNING, f"{what}; use `events.request.fire`")
        real(*more, **named)

    setattr(RequestStats, name, log)


def install(link: Link) -> None:
    follow_fast_calls(link)
    follow_failed_attempts()
    # `FastHttpUser` takes a socket for each try, and for each redirect.
    count_retries(ConnectionPool, "get_socket", 1)
    count_retries(CompatRequest, "redirect", -1)
    for module in (clients, fasthttp):
        follow_blocks(module.ResponseContextManager)
    for name in ("log_request", "log_error"):
        warn_of_bypass(link, name)
