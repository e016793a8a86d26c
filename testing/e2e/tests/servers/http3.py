"""An HTTP/3 server that rejects requests, retires connections, and refuses uploads early.

It writes a line to access.log for each request that it answers.
"""

import asyncio
from typing import Any, Optional

from aioquic.asyncio import QuicConnectionProtocol, serve
from aioquic.buffer import encode_uint_var
from aioquic.h3.connection import H3_ALPN, ErrorCode, FrameType, H3Connection, encode_frame
from aioquic.h3.events import HeadersReceived
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import ProtocolNegotiated, QuicEvent

# Streams of requests count in fours. Of each connection, the server answers the third and the fourth.
FIRST, END = 8, 16


class Server(QuicConnectionProtocol):
    http: Optional[H3Connection] = None

    def quic_event_received(self, event: QuicEvent) -> None:
        if isinstance(event, ProtocolNegotiated):
            self.http = H3Connection(self._quic)
        for got in self.http.handle_event(event) if self.http else []:
            if isinstance(got, HeadersReceived):
                self.answer(self.http, got.stream_id, dict(got.headers)[b":path"].decode())

    def answer(self, http: Any, stream: int, path: str) -> None:
        if path == "/small":
            self._quic.stop_stream(stream, ErrorCode.H3_NO_ERROR)
        if not FIRST <= stream < END:
            self._quic.reset_stream(stream, ErrorCode.H3_REQUEST_REJECTED)
            return
        with open("access.log", "a") as log:
            print(path, file=log)
        if stream == END - 4:
            goaway = encode_frame(FrameType.GOAWAY, encode_uint_var(END))
            self._quic.send_stream_data(http._local_control_stream_id, goaway)
        http.send_headers(stream, [(b":status", b"413" if path == "/small" else b"200")], end_stream=True)


async def main() -> None:
    configuration = QuicConfiguration(is_client=False, alpn_protocols=H3_ALPN)
    configuration.load_cert_chain("cert.pem", "key.pem")
    server = await serve("127.0.0.1", 0, configuration=configuration, create_protocol=Server)
    print("listening on", server._transport.get_extra_info("sockname")[1], flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
