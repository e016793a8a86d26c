"""Lets VUs wait for the end of a restart, so that they also have steps after it."""

import http.server
import threading


class Service(http.server.ThreadingHTTPServer):
    """Answers a POST with 200 if `answer` is true for the parts of its path and its body, and else with 204."""

    request_queue_size = 100

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def step(self, path):
        return {"name": path.replace("/", ""), "post": f"http://127.0.0.1:{self.server_port}/{path}", "timeout": "7m"}

    def close(self):
        self.shutdown()
        self.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.send_response(200 if self.server.answer(*self.path[1:].split("/"), body) else 204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Outage(Service):
    def __init__(self):
        self.waiting, self.has_begun, self.is_over = 0, False, threading.Event()
        super().__init__()

    def answer(self, _path, _body):
        self.waiting += 1
        return self.is_over.wait(400)
