"""An HTTP or HTTPS server on loopback that counts its requests, and echoes their paths as JSON."""

from __future__ import annotations

import json
import ssl
import sys
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any
from urllib.parse import unquote

# Python cannot create certificates. This one is self-signed for 127.0.0.1, and expires in 2120.
CERTIFICATE = Path(__file__).with_name("target.pem")


class Target(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, scheme: str = "http") -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.url = f"{scheme}://{self.address}"
        self.paths: list[str] = []

        if scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(CERTIFICATE, CERTIFICATE.with_suffix(".key"))
            # The handshake then takes place in the thread of its connection.
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def counts(self) -> dict[str, int]:
        return dict(Counter(self.paths))

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def handle_error(self, request: Any, client_address: Any) -> None:
        # Clients may reset an idle connection, or reject the certificate.
        if not isinstance(sys.exc_info()[1], (ConnectionError, ssl.SSLError)):
            super().handle_error(request, client_address)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Target

    def do_POST(self) -> None:
        """The tests send POST, because Hyperscale's check before a long test sends an extra GET."""
        self.rfile.read(int(self.headers.get("content-length", "0")))
        path = unquote(self.path)
        self.server.paths.append(path)

        # The padding is long enough for the vector code of the parsers.
        body = json.dumps({"padding": 'é"\\ ' * 100, "path": path}, ensure_ascii=False).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Only errors are printed."""
