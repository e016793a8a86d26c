"""An ordered stream of messages over letters that may be lost, repeated, or late."""

from __future__ import annotations

from struct import Struct

# The offset of the letter's bytes in its stream, and the number of bytes received of the other.
OFFSETS = Struct("<QQ")
LENGTH = Struct("<I")
LETTER_BYTES = 128 << 10
RESEND_S = 0.3
RESEND_MAX_S = 2.0


class Stream:
    """One end. It has one letter with data in flight, and no clock or socket of its own."""

    def __init__(self, now: float) -> None:
        self.unacknowledged, self.incoming = bytearray(), bytearray()
        self.acknowledged = self.received = 0
        self.heard_at = self.resend_at = now
        self.pause = RESEND_S
        self.owes_acknowledgment = False

    def send(self, message: bytes) -> None:
        self.unacknowledged += LENGTH.pack(len(message)) + message

    def next_letter(self, now: float) -> bytes | None:
        data = self.unacknowledged[: LETTER_BYTES if now >= self.resend_at else 0]
        if data:
            self.resend_at, self.pause = now + self.pause, min(2 * self.pause, RESEND_MAX_S)
        elif not self.owes_acknowledgment:
            return None
        self.owes_acknowledgment = False
        return OFFSETS.pack(self.acknowledged, self.received) + data

    def receive(self, now: float, letter: bytes) -> list[bytes]:
        """Returns the messages that are complete with it."""
        (offset, acknowledged), data, self.heard_at = OFFSETS.unpack_from(letter), letter[OFFSETS.size :], now
        if acknowledged > self.acknowledged:
            del self.unacknowledged[: acknowledged - self.acknowledged]
            self.acknowledged, self.resend_at, self.pause = acknowledged, now, RESEND_S
        self.owes_acknowledgment |= bool(data)
        new = data[self.received - offset :] if offset <= self.received else b""
        self.incoming += new
        self.received += len(new)
        messages = []
        while len(self.incoming) >= LENGTH.size:
            end = LENGTH.size + LENGTH.unpack_from(self.incoming)[0]
            if len(self.incoming) < end:
                break
            messages.append(bytes(self.incoming[LENGTH.size : end]))
            del self.incoming[:end]
        return messages
