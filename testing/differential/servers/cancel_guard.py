"""Keeps a bug of PgBouncer 1.18, the version in Debian 12, out of the tests.

PgBouncer exits with "bad client state: 0" if a client disconnects while its cancel request is being forwarded. Our
faults cause that now and then, and all later connections are refused. PgBouncer 1.19.1 has the fix.
"""

import contextlib
import socket
import struct
import threading

from .proxy import Proxy, State, end

CANCEL_REQUEST = struct.pack("!ii", 16, 80877102)
# The header of a TLS 1.3 record with 16 bytes of data, which is the size of a cancel request.
ENCRYPTED_CANCEL_REQUEST = bytes.fromhex("1703030021")
# A cancel request is the first message of its connection, after the TLS handshake if there is one.
OPENING_BYTES = 2048
WAIT_SECONDS = 10


class CancelGuard(Proxy):
    """Forwards all bytes unchanged, but lets the server be the first to close the connection of a cancel request."""

    def pass_on(self, source: socket.socket, sink: socket.socket, is_request: bool, state: State) -> None:
        server_has_closed = state.setdefault("server_has_closed", threading.Event())
        opening = b""
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                opening = (opening + data)[:OPENING_BYTES]
                with contextlib.suppress(OSError):  # The other direction notices a closed sink.
                    sink.sendall(data)

        if not is_request:
            server_has_closed.set()
        elif CANCEL_REQUEST in opening or ENCRYPTED_CANCEL_REQUEST in opening:
            server_has_closed.wait(WAIT_SECONDS)
        end(source, sink)
