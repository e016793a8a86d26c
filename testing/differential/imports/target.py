"""The responses that imported tests and their originals get."""

import json
import re
import threading
from collections import Counter
from urllib.parse import unquote_to_bytes

from ..recording import Connection, RecordingServer, Request, Response

PAGE = """<html><head><title>Shop {n}</title></head><body>
<h1> Hello
  <b>big</b> world </h1>
<form><input type="hidden" name="csrf" value="T{n}k"/><input name="q" value="a&amp;b"/></form>
<ul><li><a href="/next/{n}">one</a></li><li><a href="/next/2{n}">two</a></li></ul>
line2 ok <input name="t" value="a&amp;b"/><img src="/a.png"/><img src="/skip.png"/>
id=4{n}; id=5{n}; city=Köln;
</body></html>"""


def response_to(request: Request, n: int, port: int) -> Response:
    """Returns the response to the n-th request for a path."""
    path = request.target.split("?")[0]
    kind = path.strip("/").split("/")[0]
    document = {
        "id": 6 + n,
        "ok": n % 2 == 1,
        "token": f"tok{n}",
        "name": "Ann Lee",
        "none": None,
        "zero": 0,
        "empty": "",
        "items": [{"id": i + n, "sku": f"s{i}"} for i in range(3 - n % 3)],
        "tags": ["a", "b"],
        "n": None,
        "abs": f"http://127.0.0.1:{port}/next/6",
        "user": {"id": n, "mail": "a+b@c.example"},
        "link": f"/next/{n}",
        "url": f"http://127.0.0.1:{port}/next/9{n}",
    }
    body, headers = json.dumps(document)[:-1] + ', "price": 1.50}', [("Content-Type", "application/json")]
    status = 200
    if re.fullmatch(r"s\d{3}", kind):
        status = int(kind[1:])
    elif re.fullmatch(r"r\d{3}", kind):
        status, body = int(kind[1:]), "moved token=abc;"
        headers = [("Location", path[5:] or "/json"), ("Content-Type", "text/plain")]
    elif kind == "redir":
        status, body, headers = 302, "moved token=abc;", [("Location", "/json")]
    elif kind in ("html", "form"):
        body, headers = PAGE.format(n=n), [("Content-Type", "text/html; charset=utf-8")]
    elif kind == "text":
        body, headers = f"plain text {n}", [("Content-Type", "text/plain")]
    elif kind == "flaky" and n % 2 == 1:
        status, body, headers = 503, "busy", [("Content-Type", "text/plain")]
    elif kind == "login":
        headers.append(("Set-Cookie", f"sid=v{n}; Path=/"))
    elif kind == "cached":
        headers += [("Cache-Control", "max-age=600"), ("ETag", '"v1"')]
        status = 304 if request.header("if-none-match") else 200
    return Response(status, [*headers, ("X-Id", f"h{n}")], b"" if status in (204, 304) else body.encode())


class Target:
    """Listens on 127.0.0.1 and 127.0.0.2. Responses vary with each request unless `is_steady` is set."""

    def __init__(self) -> None:
        self.is_steady = False
        self.has_cut_response = False
        self.requests_by_path: Counter[bytes] = Counter()
        self.lock = threading.Lock()

        self.server = RecordingServer(self.respond)
        self.port = self.server.port
        self.server.listen("127.0.0.2", self.port)

    def respond(self, request: Request, connection: Connection) -> Response:
        path = unquote_to_bytes(request.target.split("?")[0])
        with self.lock:
            self.requests_by_path[path] += 1
            number = 1 if self.is_steady else self.requests_by_path[path]
        response = response_to(request, number, self.port)

        announced_length = len(response.body)
        if request.target.startswith("/cut") and request.method != "HEAD":
            announced_length += 1
            self.has_cut_response = True
            connection.close()
        response.headers.append(("Content-Length", str(announced_length)))
        return response

    def take(self) -> list[Request]:
        """Returns the requests so far. The responses then start over."""
        with self.lock:
            self.requests_by_path.clear()
        return self.server.take()
