"""A chat room for WebSocket and Socket.IO clients. It acknowledges every message, even one that it never delivers."""

import base64
import contextlib
import hashlib
import json
import threading

from ...recording import Connection, Request, Response
from .case import Fault
from .log import Entry, Log

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
TEXT, CLOSE = 1, 8
# The prefixes of Socket.IO packets within Engine.IO.
OPEN, CONNECT, EVENT, ACKNOWLEDGMENT = "0", "40", "42", "43"
# Seconds by which late messages are delayed.
LAG = 4


class Member:
    """The WebSocket of a VU. All frames of the chat are short enough to have their length in the second byte."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.lock = threading.Lock()

    def accept(self, request: Request) -> None:
        digest = hashlib.sha1((request.header("sec-websocket-key") + WEBSOCKET_GUID).encode()).digest()
        headers = [("Upgrade", "websocket"), ("Connection", "Upgrade")]
        headers.append(("Sec-WebSocket-Accept", base64.b64encode(digest).decode()))
        self.connection.send(Response(101, headers).encode("GET"))

    def receive(self) -> str | None:
        """Returns None when the client closes the WebSocket."""
        head, size = self.connection.read(2)
        size &= 0x7F
        assert size < 126, "the frame has an extended length"

        mask = self.connection.read(4)
        data = bytes(byte ^ mask[at % 4] for at, byte in enumerate(self.connection.read(size)))
        return None if head & 0x0F == CLOSE else data.decode()

    def send(self, text: str, opcode: int = TEXT) -> None:
        # A client can leave at any time. The thread that reads from it notices that.
        with self.lock, contextlib.suppress(ConnectionError):
            self.connection.send(bytes([0x80 | opcode, len(text)]) + text.encode("ascii"))


class ChatRoom:
    def __init__(self, log: Log, fault: Fault | None) -> None:
        self.log = log
        self.fault = fault
        self.members: set[Member] = set()
        self.lock = threading.Lock()

    def serve(self, vu: str, request: Request, connection: Connection) -> None:
        is_socketio = request.target.startswith("/socket.io/")
        member = Member(connection)
        self.log.finish(self.log.begin("connect", vu), 200)
        member.accept(request)
        if is_socketio:
            member.send(OPEN + json.dumps({"sid": vu, "upgrades": [], "pingInterval": 60_000, "pingTimeout": 60_000}))
            member.receive()
            member.send(CONNECT + json.dumps({"sid": vu}))

        with self.lock:
            self.members.add(member)
        try:
            while (text := member.receive()) is not None:
                if not is_socketio:
                    self.accept_message(vu, member, text, "accepted")
                elif text.startswith(EVENT):
                    number, _, arguments = text.removeprefix(EVENT).partition("[")
                    self.accept_message(vu, member, f"{EVENT}[{arguments}", f"{ACKNOWLEDGMENT}{number}[true]")
        finally:
            with self.lock:
                self.members.remove(member)
            self.log.finish(self.log.begin("close", vu), 200)

        member.send("", CLOSE)
        connection.close()

    def accept_message(self, vu: str, sender: Member, message: str, acknowledgment: str) -> None:
        self.log.finish(self.log.begin("say", vu), 200)
        sender.send(acknowledgment)

        delivery = self.log.begin("delivery", vu)
        fault_kind = self.fault.kind if self.fault and delivery.arrival >= self.fault.since else None
        if fault_kind == "late messages":
            timer = threading.Timer(LAG, self.broadcast, (sender, message, delivery))
            timer.daemon = True
            timer.start()
        elif fault_kind != "lost messages":
            self.broadcast(sender, message, delivery)

    def broadcast(self, sender: Member, message: str, delivery: Entry) -> None:
        with self.lock:
            receivers = self.members - {sender}
            if receivers:
                self.log.finish(delivery, 200)
            for receiver in receivers:
                receiver.send(message)
