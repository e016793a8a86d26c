"""The form in which the requests of two tools are compared."""

import base64
import re
from collections.abc import Iterator
from urllib.parse import unquote_to_bytes

from ..intended import IntendedDifferences
from ..recording import Request

# These headers only frame a message, so an application does not see them.
FRAMING = ("connection", "content-length", "transfer-encoding", "expect")


def fields(encoded: bytes) -> list[list[bytes]]:
    """A query or form without the differences of percent-encoding."""
    pairs = [it.split(b"=", 1) for it in encoded.split(b"&")] if encoded else []
    return [[unquote_to_bytes(part.replace(b"+", b" ")) for part in pair] for pair in pairs]


def parts(body: bytes, boundary: bytes) -> Iterator[tuple[list[bytes], bytes]]:
    for part in body.split(b"--" + boundary)[1:-1]:
        head, _, content = part.partition(b"\r\n\r\n")
        lines = head.lower().replace(b"; ", b";").split(b"\r\n")
        yield sorted(it for it in lines if it and not it.startswith(b"content-transfer-encoding")), content


def normalize(request: Request, table: IntendedDifferences, script: str = "") -> str:
    """Describes a request as a server decodes it, without the headers that are meant to differ."""
    if not request.is_valid and not request.headers:
        return f"not HTTP: {request.raw!r}"

    context = f"{request.method} {request.target} with {len(request.body)} bytes\n{script}"
    headers: list[tuple[str, str | bytes]] = []
    body: object = request.body
    for spelled_name, value in request.headers:
        name = spelled_name.lower()
        if name in FRAMING or table.ignores(f"headers.{name}", value, context):
            continue

        if name == "cookie":
            headers += [(name, cookie.strip()) for cookie in value.split(";")]
        elif value.startswith("Basic "):
            headers.append((name, base64.b64decode(value.removeprefix("Basic "))))
        elif name == "accept-encoding":
            headers.append((name, str("gzip" in value)))
        elif name == "content-type" and (boundary := re.search(r'boundary="?([^";]+)', value)):
            body = list(parts(request.body, boundary[1].encode()))
            headers.append((name, value.split(";")[0]))
        else:
            if name == "content-type" and "urlencoded" in value and isinstance(body, bytes):
                body = fields(body)
            headers.append((name, value))

    # The order of repeated headers has a meaning, but that of cookies does not.
    headers.sort(key=lambda header: header if header[0] == "cookie" else header[:1])
    path, _, query = request.target.encode("latin-1").partition(b"?")
    segments = [unquote_to_bytes(segment) for segment in path.split(b"/")]
    return f"{request.server.host} {request.method} {segments} {fields(query)} {headers} {body or ''}"


def without_chance(lines: list[str]) -> list[str]:
    """Numbers UUIDs in their order, and drops times and the values of `rnd`."""
    known: dict[str, int] = {}

    def number(found: re.Match[str]) -> str:
        return f"uuid{known.setdefault(found[0], len(known))}"

    lines = [re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", number, it) for it in lines]
    return [re.sub(r"rnd\d{1,4}|(?<=ms)\d{13}|(?<=sec)\d{10}\b", "?", it) for it in lines]
