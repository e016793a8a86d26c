"""Runs the programs of an application, and serves what its database has on a port of its own."""

import ctypes
import http.server
import json
import signal
import socket
import subprocess
import sys
import time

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


def serve(port, data):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(data()).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    print(f"listening on {port}\ndata on {server.server_port}", flush=True)
    server.serve_forever()
