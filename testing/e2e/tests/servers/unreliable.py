"""A server on a free port that misbehaves as the query of each request says.

The requests of each path are numbered from 0; tries with the same `id` share a number. `do` applies to the numbers
from `from` and below `to`, and among them to each `every`-th. `/counts` has, for each path, the number of `requests`
and how many of them were `affected`.
"""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

READY = b'{"ready":true}'
lock = threading.Lock()
counts: dict[str, dict[str, int]] = {}
actions: dict[tuple[str, str], str] = {}


def action_for(path: str, query: dict[str, str]) -> str:
    count = counts.setdefault(path, {"requests": 0, "affected": 0})
    number = count["requests"]
    request = (path, query.get("id", str(number)))
    if request not in actions:
        is_in_range = int(query.get("from", 0)) <= number < float(query.get("to", "inf"))
        is_affected = "do" in query and is_in_range and (number + 1) % int(query.get("every", 1)) == 0
        actions[request] = query["do"] if is_affected else "answer"
        count["requests"] += 1
        count["affected"] += is_affected
    return actions[request]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        with lock:
            action = action_for(url.path, query)
            body = json.dumps(counts).encode() if url.path == "/counts" else READY
        if action == "answer":
            self.answer(200, body)
        elif action == "slow":
            time.sleep(int(query["ms"]) / 1000)
            self.answer(200, body)
        elif action == "hang":
            # Returns when the client leaves.
            self.rfile.read()
            self.close_connection = True
        elif action == "truncate":
            self.answer(200, body, sent=4)
            self.close_connection = True
        elif action == "error":
            self.answer(503, b"{}")
        elif action == "empty":
            self.answer(200, b"{}")
        elif action == "pending":
            self.answer(200, b'{"ready":false}')
        elif action == "redirect":
            self.answer(302, b"", location=query.get("location", "/sign-in"))
        else:
            raise ValueError(f"unknown action {action}")

    def answer(self, status: int, body: bytes, sent: int | None = None, location: str = "") -> None:
        self.send_response_only(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        if location:
            self.send_header("location", location)
        self.end_headers()
        self.wfile.write(body[:sent])


class Server(ThreadingHTTPServer):
    request_queue_size = 1000


server = Server(("127.0.0.1", 0), Handler)
print("listening on", server.server_address[1], flush=True)
server.serve_forever()
