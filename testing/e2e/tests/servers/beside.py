"""Runs the programs of an application, and serves what its database has on a port of its own."""

import ctypes
import http.server
import json
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path

USERS = [f"user{number}" for number in range(20)]


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def start(command, port, **options):
    """Waits until the program listens. It gets SIGTERM when this process ends."""

    def follow_parent():
        ctypes.CDLL(None).prctl(1, signal.SIGTERM)

    process = subprocess.Popen(command, preexec_fn=follow_parent, stdout=sys.stderr, **options)
    while process.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.05)
    sys.exit(f"{command[0]} has ended")


def start_php(site: Path, port: int, variables: Mapping[str, str], workers: int) -> None:
    if workers > 1:
        variables = {**variables, "PHP_CLI_SERVER_WORKERS": str(workers)}
    # `timeout` passes the signal on to the workers of PHP.
    command = ["timeout", "1h", "php", "-q", "-d", "opcache.enable_cli=1", "-S", f"127.0.0.1:{port}"]
    start(command, port, cwd=site, env=variables)


def serve(port: int, data: Callable[[], object], refuse_writes: Callable[[], None] | None = None) -> None:
    """`GET /` returns the data, and `POST /refuse` makes the application refuse writes from then on."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(data()).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self) -> None:
            if self.path != "/refuse" or refuse_writes is None:
                self.send_error(404)
                return

            refuse_writes()
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    print(f"listening on {port}\ndata on {server.server_port}", flush=True)
    server.serve_forever()
