"""A WebSocket server that records frames and echoes messages. The query `plan` of a request says how it behaves."""

import base64
import hashlib
import json
from typing import Any
from urllib.parse import parse_qs, urlsplit

from ...recording import Connection, Request, Response
from ..websocket import CLOSE, PING, PONG, WEBSOCKET_GUID

CONTINUATION, TEXT, BINARY = 0, 1, 2
FINAL = 0x80


def plan_of(request: Request) -> dict[str, Any]:
    plan: dict[str, Any] = json.loads(parse_qs(urlsplit(request.target).query)["plan"][0])
    return plan


def frame(head: int, data: bytes) -> bytes:
    if len(data) < 126:
        return bytes([head, len(data)]) + data
    width = 2 if len(data) < 65536 else 8
    return bytes([head, 126 if width == 2 else 127]) + len(data).to_bytes(width, "big") + data


def read_frame(connection: Connection) -> tuple[int, bytes]:
    head, size = connection.read(2)
    size &= 0x7F
    if size >= 126:
        size = int.from_bytes(connection.read(2 if size == 126 else 8), "big")
    mask = connection.read(4)
    return head, bytes(byte ^ mask[at % 4] for at, byte in enumerate(connection.read(size)))


def read_message(connection: Connection) -> tuple[int, bytes]:
    """Joins fragments, because clients are free to choose their size."""
    head, data = read_frame(connection)
    kind = head & 0x0F
    while not head & FINAL:
        head, more = read_frame(connection)
        data += more
    return kind, data


def respond(request: Request, connection: Connection) -> Response | None:
    plan = plan_of(request)
    connection.close()

    if "status" in plan:
        body = ("server: zoë may not. " * plan["repeats"]).encode()
        return Response(plan["status"], [("X-Why", "a"), ("X-Why", "b"), ("Location", "/other")], body)
    if plan.get("fault") == "no response":
        return None

    key = "wrong" if plan.get("fault") == "wrong key" else request.header("sec-websocket-key")
    digest = hashlib.sha1((key + WEBSOCKET_GUID).encode()).digest()
    headers = [("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Set-Cookie", f"step={plan['step']}")]
    headers.append(("Sec-WebSocket-Accept", base64.b64encode(digest).decode()))
    if offered := request.header("sec-websocket-protocol"):
        headers.append(("Sec-WebSocket-Protocol", offered.split(",")[-1].strip()))
    connection.send(Response(101, headers).encode("GET"))

    converse(plan, request, connection)
    return None


def converse(plan: dict[str, Any], request: Request, connection: Connection) -> None:
    """Answers only after all messages of the script, so that a failure does not race with them."""
    while len(request.frames) < plan["sends"]:
        request.frames.append(read_message(connection))
        if request.frames[-1][0] == CLOSE:
            connection.send(frame(FINAL | CLOSE, request.frames[-1][1]))
            return

    for kind, data in list(request.frames):
        if kind == PING:
            connection.send(frame(FINAL | PONG, data))
        elif plan.get("fragments"):
            connection.send(frame(kind, data[:3]) + frame(FINAL | CONTINUATION, data[3:]))
        else:
            connection.send(frame(FINAL | kind, data))
    if plan.get("pings"):
        connection.send(frame(FINAL | PING, b"there?"))
        request.frames.append(read_message(connection))

    # The script answers this message: it asks for the fault, or it closes the connection.
    connection.send(frame(FINAL | TEXT, b"done"))
    request.frames.append(read_message(connection))
    kind, data = request.frames[-1]
    if kind == CLOSE:
        connection.send(frame(FINAL | CLOSE, data))
    else:
        fail(plan, request, connection)


def fail(plan: dict[str, Any], request: Request, connection: Connection) -> None:
    fault = plan.get("fault")
    if fault == "reset":
        connection.reset()
    elif fault == "partial frame":
        connection.send(frame(FINAL | TEXT, b"never complete")[:-3])
    elif fault == "unknown opcode":
        connection.send(frame(FINAL | 5, b""))
    elif fault == "stray fragment":
        connection.send(frame(FINAL | CONTINUATION, b"a"))
    elif fault == "close":
        code = plan["code"]
        connection.send(frame(FINAL | CLOSE, code.to_bytes(2, "big") + b"bye" if code else b""))

    if fault in ("unknown opcode", "stray fragment", "close"):
        request.frames.append(read_message(connection))
