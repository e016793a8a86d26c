"""Counts each request once: with the engine's time if that sent it, and otherwise with Python's."""

from __future__ import annotations

import math
import re
import socket
import ssl
from collections.abc import Callable
from http.client import IncompleteRead
from itertools import count
from time import monotonic, perf_counter
from typing import Any
from weakref import WeakSet

from gevent import GreenletExit, Timeout, getcurrent
from geventhttpclient.response import HTTPConnectionClosed
from locust import events
from locust.exception import CatchResponseError

from . import frames
from .errors import text_of
from .link import Link
from .users import Seat

PASSED = frames.VERDICT_FIELDS.pack(frames.PASSED, 0)
OUTCOMES = (
    (socket.gaierror, b"dns"),
    (ssl.SSLError, b"tls"),
    (ConnectionRefusedError, b"connect"),
    ((ConnectionError, IncompleteRead, HTTPConnectionClosed), b"reset"),
    ((TimeoutError, socket.timeout, Timeout), b"timeout"),
    ((CatchResponseError, AssertionError), b"check_failed"),
)
ORIGIN = re.compile(r"^https?://[^/]*")
numbers = count()
# The call that each greenlet is making.
calls: dict[Any, Call] = {}
# Those that Python has sent, while `catch_response` holds back their events.
held: WeakSet[Call] = WeakSet()


class Call:
    """One call of `client.request`, with its redirects, until its event fires."""

    # The engine waits for its verdict.
    is_open = False
    # Python has sent some of it.
    is_python = False
    # The file has had the chance to read or change its time.
    is_shown = False
    is_given_up = False
    # Python has counted it already.
    is_counted = False
    # It belongs to `FastHttpUser`.
    is_fast = False
    has_fired = is_stream = False
    milliseconds = 0.0
    retries = 0
    # The outcome and status of each attempt that the library may have retried.
    failed_attempts: tuple[bytes, ...] = ()
    # Its event, while it is held.
    event: dict[str, Any] | None = None
    # The failure of its direct request, which Locust turns into a response.
    error: Exception | None = None

    def __init__(self, link: Link, seat: Seat | None, method: str, name: Any, url: str) -> None:
        self.link, self.seat, self.method, self.name, self.url = link, seat, method, name, url
        self.number, self.start = next(numbers) & 0xFFFFFFFF, perf_counter()

    def make(self, send: Callable[[Call, Any, dict[str, Any]], Any], session: Any, named: dict[str, Any]) -> Any:
        """Locust leaves out a call that is interrupted. A target that hangs would then look fast."""
        current = getcurrent()
        outer, calls[current] = calls.get(current), self
        spawned = self.seat.spawned if self.seat and current is not self.seat.greenlet else []
        spawned.append(self)
        try:
            return send(self, session, named)
        except BaseException as error:
            # Only a running task that kills another greenlet means that as a timeout.
            is_stop = isinstance(error, GreenletExit) and not (self.seat and self.seat.is_working_beside(current))
            if isinstance(error, (GreenletExit, Timeout)):
                self.cut(b"cancelled" if is_stop else b"timeout")
            self.give_up(frames.UNJUDGED if is_stop else frames.TIMED_OUT)
            raise
        finally:
            spawned.remove(self)
            if outer:
                calls[current] = outer
            else:
                del calls[current]

    def cut(self, outcome: bytes) -> None:
        """Counts it as it is now, unless the engine does."""
        if not (self.is_open or self.is_given_up or self.is_counted):
            self.is_counted, name = True, label(self.method, self.name or ORIGIN.sub("", self.url))
            figures = perf_counter() - self.start, 0, 0, max(0, self.retries)
            send_sample(self.link, self.seat, name, figures, outcome, b"the test stopped waiting for it", self)

    def note_failed_attempt(self, error: Any, status: int) -> None:
        self.failed_attempts += (b"%s %d" % (outcome_of(error, status), status),)

    def close(self, verdict: bytes) -> None:
        if self.is_open and self.seat:
            self.is_open = False
            self.seat.calls.pop(self.number, None)
            self.link.send(frames.VERDICT, self.number, verdict)

    def hold(self, event: dict[str, Any], is_stream: bool) -> None:
        self.event, self.is_stream = event, is_stream
        held.add(self)
        if self.seat and getcurrent() is self.seat.greenlet:
            self.seat.calls[self.number] = self

    def release(self) -> None:
        self.event = None
        if self.seat:
            self.seat.calls.pop(self.number, None)

    def give_up(self, verdict: int = frames.UNJUDGED) -> None:
        """The target got the request, so it counts even though no event fires."""
        if self.is_open:
            self.is_given_up = True
            self.close(frames.VERDICT_FIELDS.pack(verdict, 0))
        elif event := self.event:
            self.release()
            self.is_counted, response = True, event.get("response")
            status = getattr(response, "status_code", 0) or 0
            error = event.get("exception") or getattr(response, "error", None) or (400 <= status < 600 and str(status))
            count_event(self.link, {**event, "exception": error}, self)

    __del__ = give_up

    def leave_to_python(self) -> None:
        self.is_python = True
        self.close(frames.VERDICT_FIELDS.pack(frames.REPLACED, 0))

    def judge(self, event: dict[str, Any]) -> bool:
        """Returns whether the engine counts the event."""
        if not self.is_shown:
            event["response_time"] = self.milliseconds
        elif event.get("response_time") != self.milliseconds:
            self.leave_to_python()
            return False
        method, name, error = event.get("request_type"), event.get("name"), event.get("exception")
        renamed = b"" if name == self.name and method == self.method else label(method, name)
        if error:
            self.close(frames.VERDICT_FIELDS.pack(frames.REJECTED, len(renamed)) + renamed + message_of(error))
        else:
            self.close(frames.VERDICT_FIELDS.pack(frames.PASSED, len(renamed)) + renamed if renamed else PASSED)
        return True


def label(method: Any, name: Any) -> bytes:
    return frames.text(f"{method}\0{name}")


def message_of(error: Any) -> bytes:
    return frames.text(text_of(error, str if isinstance(error, (str, CatchResponseError)) else repr).replace("\0", " "))


def request_of(event: dict[str, Any]) -> bytes:
    """Returns a NUL and the request as text, so that the engine can mask its credentials in the message."""
    request: Any = getattr(event.get("response"), "request", None)
    if not hasattr(getattr(request, "headers", None), "items"):
        return b""

    headers = "".join(f"{name}: {value}\r\n" for name, value in request.headers.items())
    body = getattr(request, "body", None) or getattr(request, "payload", None)
    if isinstance(body, bytes):
        body = body[: frames.TEXT_CHARS_MAX].decode("utf-8", "replace")
    head = frames.text(f"\0{event.get('url')}\r\n{headers}\r\n")
    return head + frames.text(body) if isinstance(body, str) else head


def outcome_of(error: Any, status: int) -> bytes:
    if 400 <= status < 600:
        return b"http_4xx" if status < 500 else b"http_5xx"
    for _ in range(8):  # Libraries wrap the cause.
        for kinds, outcome in OUTCOMES:
            if isinstance(error, kinds):
                return outcome
        error = getattr(error, "original", None) or getattr(error, "__context__", None)
    return b"check_failed" if status else b"rejected"


def current_seat() -> Seat | None:
    """That of the user who runs this greenlet, or has spawned it."""
    greenlet = getcurrent()
    while greenlet is not None:
        if isinstance(seat := getattr(greenlet, "_hyperscale_seat", None), Seat):
            return seat
        parent = getattr(greenlet, "spawning_greenlet", None)
        greenlet = parent and parent()
    return None


def send_sample(
    link: Link,
    seat: Seat | None,
    name: bytes,
    figures: tuple[float, int, int, int],
    outcome: bytes,
    message: bytes,
    call: Call | None,
) -> None:
    if seat:
        # A request without a response time may have taken all the time since the last one.
        seconds, *_ = figures
        seat.note_progress(outcome == b"ok", math.inf if math.isnan(seconds) else seconds)
        seat.note_request()

    *_, retries = figures
    if call and retries:
        outcome = b",".join([outcome, *call.failed_attempts[:retries]])
    fields = frames.SAMPLE_FIELDS.pack(*figures, len(outcome), len(name))
    link.send(frames.SAMPLE, seat.number if seat else 0, fields + outcome + name + message)


def cut_calls() -> None:
    """Counts the calls that are left at the end of the test."""
    for call in list(calls.values()):
        call.cut(b"cancelled")
    for call in list(held):
        call.give_up()


def number(value: Any, default: float) -> float:
    try:
        return float(value)
    except (TypeError, ValueError):  # Locust's own listener reports what it cannot take.
        return default


def count_event(link: Link, event: dict[str, Any], call: Call | None) -> None:
    error, status = event.get("exception"), getattr(event.get("response"), "status_code", 0)
    status = status if isinstance(status, int) and 0 < status < 1000 else 0
    size = int(min(max(0.0, number(event.get("response_length"), 0)), 0xFFFFFFFF))
    retries = max(0, vars(call).pop("retries", 0)) if call else 0
    figures = number(event.get("response_time"), float("nan")) / 1000, status, size, retries
    ended = (outcome_of(error, status), message_of(error) + request_of(event)) if error else (b"ok", b"")
    seat = (call and call.seat) or current_seat()
    is_over = status or (call and call.is_counted)
    if seat and seat.is_killed and seat.is_in_task and not is_over and monotonic() - figures[0] < seat.active_at:
        # An own client reports the call that the stop of its user has interrupted.
        ended, seat.has_cut_call = (b"cancelled", b""), True
    send_sample(link, seat, label(event.get("request_type"), event.get("name")), figures, *ended, call)


def install(link: Link) -> None:
    fire = events.request.fire

    def fire_counted(**event: Any) -> None:
        call = getattr(event.get("response"), "_hyperscale_call", None)
        if type(call) is not Call:
            call = calls.get(getcurrent())  # `FastHttpUser` fires the event within the call.
            if not (call and call.is_counted):
                count_event(link, event, call)
        elif call.is_given_up or call.is_counted:
            call.is_given_up = call.is_counted = False
        elif not (call.is_open and call.judge(event)):
            call.has_fired = True
            call.release()
            count_event(link, event, call)
        fire(**event)  # type: ignore[no-untyped-call]

    events.request.fire = fire_counted
