"""Hands a serialized request to the engine, and waits for its response."""

from __future__ import annotations

import os
from itertools import count
from typing import Any, NamedTuple

from gevent import get_hub, getcurrent
from gevent.hub import Waiter
from requests.utils import DEFAULT_CA_BUNDLE_PATH

from . import frames, recording, replaced_hosts
from .link import Link
from .recording import Call
from .users import Seat

NO_TIMEOUTS = float("inf"), float("inf")
BODY_BYTES_MAX = 1 << 30
DECLINED_HOST = "only Python accepts the TLS or the headers of their host"
pools = count(1)


class Reply(NamedTuple):
    ending: int
    status: int
    seconds_until_head: float
    head: bytes
    body: bytes
    message: bytes


class Pool:
    """The engine's connections for one adapter, or one socket. They close with it."""

    __slots__ = "link", "user", "number"

    def __init__(self, link: Link, user: int) -> None:
        self.link, self.user, self.number = link, user, next(pools) & 0xFFFFFFFF

    def __del__(self) -> None:
        if self.link.is_open:
            self.link.send(frames.CLOSE, self.user, frames.NUMBER.pack(self.number))


def timeouts_of(timeout: Any) -> tuple[float, ...] | None:
    both = [NO_TIMEOUTS[0] if it is None else it for it in (timeout if type(timeout) is tuple else (timeout, timeout))]
    return tuple(both) if len(both) == 2 and all(type(it) in (int, float) and it > 0 for it in both) else None


class Sender:
    def __init__(self, link: Link) -> None:
        self.link = link
        self.waiters = link.waiters
        self.trusts = link.trusts
        self.reported_reasons: set[str] = set()
        link.handlers[frames.RESPONSE] = self.on_response

    def report_reason(self, call: Call, reason: str) -> None:
        """Tells the summary why Python sends a request. Each reason is reported once."""
        if call.seat and reason not in self.reported_reasons:
            self.reported_reasons.add(reason)
            self.link.say(frames.WARNING, f"Python sent and timed some requests, because {reason}", call.seat.number)

    def on_response(self, number: int, payload: bytes) -> None:
        if waiter := self.waiters.get(number):
            waiter.switch(payload)

    def trust(self, verify: Any) -> int | None:
        if verify not in self.trusts:
            path = DEFAULT_CA_BUNDLE_PATH if verify is True else verify
            if path and not os.path.isfile(path):
                return None
            self.trusts[verify] = len(self.trusts) + 1
            with open(path or os.devnull, "rb") as file:
                # An empty file must not mean that any certificate will do.
                self.link.send(frames.TRUST, self.trusts[verify], file.read() + b"\n" * bool(path))
        return self.trusts[verify]

    def seat_for(self, call: Call, url: str) -> Seat | None:
        """The user for whom the engine can send a request now, if any."""
        seat, link = call.seat, self.link
        if not (seat and link.accepts_requests) or get_hub() is not link.hub:
            return None
        return None if seat.is_gone or call.is_python or replaced_hosts.is_replaced(url) else seat

    def send(self, call: Call, seat: Seat, route: tuple[Any, ...], url: bytes, wire: tuple[bytes, bytes]) -> Reply:
        """`route` has the numbers of the pool and the trust, whether the request is direct, and the timeouts."""
        call.is_open = True
        if getcurrent() is seat.greenlet:
            seat.calls[call.number] = call
        label = recording.label(call.method, call.name)
        fields = frames.REQUEST_FIELDS.pack(seat.number, *route, len(label), len(url), len(wire[0]))
        self.link.send(frames.REQUEST, call.number, b"".join((fields, label, url, *wire)))

        waiter = self.waiters[call.number] = Waiter()
        try:
            frame = waiter.get()
        finally:
            del self.waiters[call.number]
            seat.note_request()

        seconds, until_head, ending, status, head_bytes, body_bytes = frames.RESPONSE_FIELDS.unpack_from(frame)
        call.milliseconds += seconds * 1000
        seat.note_progress(ending == frames.COMPLETE, seconds)
        body_at = frames.RESPONSE_FIELDS.size + head_bytes
        head, body = frame[body_at - head_bytes : body_at], frame[body_at : body_at + body_bytes]
        return Reply(ending, status, until_head, head, body, frame[body_at + body_bytes :])
