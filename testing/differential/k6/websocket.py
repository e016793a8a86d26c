"""Accepts a WebSocket, records its frames with the opening request, and echoes them."""

import base64
import hashlib

from ..recording import Connection, Request, Response

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
CLOSE, PING, PONG = 8, 9, 10


def opens_websocket(request: Request) -> bool:
    return request.header("upgrade").lower() == "websocket"


def echo_frames(request: Request, connection: Connection) -> None:
    digest = hashlib.sha1((request.header("sec-websocket-key") + WEBSOCKET_GUID).encode()).digest()
    headers = [("Upgrade", "websocket"), ("Connection", "Upgrade")]
    headers.append(("Sec-WebSocket-Accept", base64.b64encode(digest).decode()))
    connection.send(Response(101, headers).encode("GET"))

    while True:
        head, size = connection.read(2)
        size &= 0x7F
        if size >= 126:
            size = int.from_bytes(connection.read(2 if size == 126 else 8), "big")
        mask = connection.read(4)
        data = bytes(byte ^ mask[at % 4] for at, byte in enumerate(connection.read(size)))
        kind = head & 0x0F
        request.frames.append((kind, data))

        if kind != PONG:
            width = 0 if size < 126 else 2 if size < 65536 else 8
            length = bytes([{0: size, 2: 126, 8: 127}[width]]) + (size.to_bytes(width, "big") if width else b"")
            connection.send(bytes([0x80 | PONG if kind == PING else head]) + length + data)
        if kind == CLOSE:
            connection.close()
            return
