"""A server that records requests, and the form in which those of two tools are compared."""

import base64
import json
import re
import socketserver
import threading
import time
from dataclasses import dataclass
from http import HTTPStatus
from urllib.parse import unquote_to_bytes

PAGE = """<html><head><title>Shop {n}</title></head><body>
<h1> Hello
  <b>big</b> world </h1>
<form><input type="hidden" name="csrf" value="T{n}k"/><input name="q" value="a&amp;b"/></form>
<ul><li><a href="/next/{n}">one</a></li><li><a href="/next/2{n}">two</a></li></ul>
line2 ok <input name="t" value="a&amp;b"/><img src="/a.png"/><img src="/skip.png"/>
id=4{n}; id=5{n}; city=Köln;
</body></html>"""


@dataclass
class Request:
    method: str
    target: str
    headers: list
    body: bytes
    connection: int
    address: str
    at: float


def answer(request, n, port):
    """Status, headers and body for the n-th request to a path."""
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
        status = 304 if dict(request.headers).get("if-none-match") else 200
    return status, [*headers, ("X-Id", f"h{n}")], b"" if status in (204, 304) else body.encode()


class Handler(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def read(self):
        line = self.rfile.readline().decode("latin-1").rstrip()
        if not line:
            return None
        headers = []
        while header := self.rfile.readline().decode("latin-1").rstrip("\r\n"):
            name, _, value = header.partition(":")
            headers.append((name.lower(), value.strip(" \t")))
        if dict(headers).get("expect") == "100-continue":
            self.wfile.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        body = self.rfile.read(int(dict(headers).get("content-length", 0)))
        while "transfer-encoding" in dict(headers):
            size = int(self.rfile.readline(), 16)
            body += self.rfile.read(size + 2)[:-2]
            if size == 0:
                break
        method, target = line.rsplit(" ", 1)[0].split(" ", 1)
        here = self.connection.getsockname()[0]
        return Request(method, target, headers, body, self.client_address[1], here, time.monotonic())

    def handle(self):
        target = self.server.target
        try:
            while request := self.read():
                status, headers, body = target.take(request)
                is_cut = request.target.startswith("/cut") and request.method != "HEAD"
                closes = dict(request.headers).get("connection", "").lower() == "close"
                headers += [("Content-Length", len(body) + is_cut)] + [("Connection", "close")] * closes
                head = "".join(f"{name}: {value}\r\n" for name, value in headers)
                content = b"" if request.method == "HEAD" else body
                self.wfile.write(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n{head}\r\n".encode() + content)
                if is_cut or closes:
                    return
        except ConnectionError:
            return


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = allow_reuse_address = True
    request_queue_size = 128


class Target:
    """Listens on 127.0.0.1 and 127.0.0.2. Responses vary with each call unless `is_steady` is set."""

    def __init__(self, port=0, respond=answer):
        self.lock, self.seen, self.counts, self.is_steady = threading.Lock(), [], {}, False
        self.port, self.respond = port, respond
        for address in ("127.0.0.1", "127.0.0.2"):
            server = Server((address, self.port), Handler)
            server.target, self.port = self, server.server_address[1]
            threading.Thread(target=server.serve_forever, daemon=True).start()

    def take(self, request):
        path = unquote_to_bytes(request.target.split("?")[0])
        with self.lock:
            self.seen.append(request)
            n = self.counts[path] = 1 if self.is_steady else self.counts.get(path, 0) + 1
        return self.respond(request, n, self.port)

    def drain(self):
        """The requests so far. The server then starts over."""
        with self.lock:
            seen, self.seen, self.counts = self.seen, [], {}
        return seen


def fields(encoded):
    """A query or form without the differences of percent-encoding."""
    pairs = [it.split(b"=", 1) for it in encoded.split(b"&")] if encoded else []
    return [[unquote_to_bytes(part.replace(b"+", b" ")) for part in pair] for pair in pairs]


def parts(body, boundary):
    for part in body.split(b"--" + boundary)[1:-1]:
        head, _, content = part.partition(b"\r\n\r\n")
        lines = head.lower().replace(b"; ", b";").split(b"\r\n")
        yield sorted(it for it in lines if it and not it.startswith(b"content-transfer-encoding")), content


def is_of_client(name, value):
    """Whether a header only names the client or frames the message."""
    agents = ("curl/", "Apache-HttpClient/", "PostmanRuntime/", "hyperscale/", "Mozilla/5.0 (Linux;")
    return (
        name in ("connection", "content-length", "transfer-encoding", "expect", "postman-token")
        or (name, value) == ("accept", "*/*")
        or (name == "user-agent" and value.startswith(agents))
    )


def normal(request, ignored=()):
    """What a server makes of a request, as text."""
    path, _, query = request.target.encode("latin-1").partition(b"?")
    headers, body = [], request.body
    for name, value in request.headers:
        if name in ignored:
            continue
        if name == "cookie":
            headers += [(name, it.strip()) for it in value.split(";")]
        elif value.startswith("Basic "):
            headers.append((name, base64.b64decode(value[6:])))
        elif name == "accept-encoding":
            headers.append((name, str("gzip" in value)))
        elif name == "content-type" and "boundary=" in value:
            body = list(parts(body, re.search(r'boundary="?([^";]+)', value)[1].encode()))
            headers.append((name, value.split(";")[0]))
        elif not is_of_client(name, value):
            body = (
                fields(body) if name == "content-type" and "urlencoded" in value and isinstance(body, bytes) else body
            )
            headers.append((name, value))
    headers.sort(key=lambda it: it if it[0] == "cookie" else it[:1])
    segments = [unquote_to_bytes(it) for it in path.split(b"/")]
    return f"{request.address} {request.method} {segments} {fields(query)} {headers} {body or ''}"


def without_chance(lines):
    """Numbers UUIDs in their order, and drops times and the values of `rnd`."""
    known = {}

    def number(found):
        return f"uuid{known.setdefault(found[0], len(known))}"

    lines = [re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", number, it) for it in lines]
    return [re.sub(r"rnd\d{1,4}|(?<=ms)\d{13}|(?<=sec)\d{10}\b", "?", it) for it in lines]
