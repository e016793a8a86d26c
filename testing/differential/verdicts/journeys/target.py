"""A shop with a login, a token endpoint, long polls, and a chat. It behaves as a case says, and logs each attempt."""

import json
import math
import threading
from collections import Counter
from random import Random
from urllib.parse import parse_qsl

from ...recording import Connection, Request, Response
from .case import POLL_TIME, Fault, JourneyCase
from .chat import ChatRoom
from .log import RESET, Entry, Log


class Shop:
    def __init__(self, case: JourneyCase) -> None:
        self.behavior = case.behavior
        self.steps = case.journey.steps
        self.log = Log()
        self.chat = ChatRoom(self.log, case.behavior.fault)

        self.lock = threading.Lock()
        self.random = Random(case.seed)
        self.page_count = 0
        self.attempts: Counter[tuple[str, str]] = Counter()
        self.login_order: dict[str, int] = {}

    def respond(self, request: Request, connection: Connection) -> Response | None:
        step, _, query = request.target.removeprefix("/").partition("?")
        fields = dict(parse_qsl(query) + parse_qsl(request.body.decode()))
        vu = fields.get("vu") or fields.get("client_id", "")
        if request.header("upgrade"):
            self.chat.serve(vu, request, connection)
            return None

        entry = self.log.begin(step, vu, fields.get("iteration", ""))
        with self.lock:
            delay = self.usual_time(step)
            status = 200
            fault = self.behavior.fault
            if fault and fault.since <= entry.arrival < fault.until:
                if holds_back(fault, step):
                    delay += fault.until - entry.arrival
                elif self.refuses(fault, entry, fields.get("grant_type")):
                    status = RESET if fault.kind == "resets" else fault.status

        has_client_left = connection.wait_for_client(None if delay == math.inf else delay)
        self.log.finish(entry, None if has_client_left else status)
        if has_client_left or status == RESET:
            connection.reset()
            return None

        body = self.token(entry) if step == "token" and status == 200 else {}
        return Response(status, [("Content-Type", "application/json")], json.dumps(body).encode())

    def usual_time(self, step: str) -> float:
        if step in ("poll", "listen"):
            return self.random.uniform(0.05, POLL_TIME) if self.behavior.has_poll_events else POLL_TIME
        if step in ("login", "token"):
            return self.random.uniform(0.01, 0.05)

        # A tail affects every n-th request. Random choices could cluster into a real stall.
        self.page_count += 1
        speed = self.behavior.speed
        if speed == "very slow" or (speed == "rare tail" and self.page_count % 25 == 0):
            return self.random.uniform(2, 2.5)
        if speed == "heavy tail" and self.page_count % 5 == 0:
            return self.random.uniform(0.8, 1.5)
        return self.random.uniform(0.15, 0.35) if speed == "slow" else self.random.uniform(0.002, 0.04)

    def refuses(self, fault: Fault, entry: Entry, grant: str | None) -> bool:
        if entry.step == "token":
            return fault.kind == "token errors" or (fault.kind == "refused refreshes" and grant == "refresh_token")
        if entry.step == "login":
            position = self.login_order.setdefault(entry.vu, len(self.login_order))
            return fault.kind == "refused logins" and position % fault.every == 0

        # Only the last step fails, so that the retry of a group repeats steps that have succeeded.
        if entry.step not in self.steps[-1:]:
            return False
        if fault.kind in ("transient errors", "resets", "revoked tokens"):
            self.attempts[entry.vu, entry.iteration] += 1
            return self.attempts[entry.vu, entry.iteration] == 1 and len(self.attempts) % fault.every == 0
        return fault.kind == "lasting errors"

    def token(self, entry: Entry) -> dict[str, object]:
        name = f"{entry.vu}-{entry.arrival:.6f}"
        token = {"access_token": f"access-{name}", "token_type": "Bearer", "expires_in": self.behavior.token_lifetime}
        if self.behavior.has_refresh_tokens:
            token["refresh_token"] = f"refresh-{name}"
        return token


def holds_back(fault: Fault, step: str) -> bool:
    if fault.kind == "token stall":
        return step == "token"
    # The listeners stay healthy. Their throughput must not hide the stall of the other workflow.
    return fault.kind in ("hang", "freeze", "hiccup") and step != "listen"
