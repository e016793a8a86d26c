"""Real responses of the library `requests`, whose headers and cookies are parsed when they are read."""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable
from datetime import timedelta
from functools import lru_cache
from http.client import HTTPMessage
from io import BytesIO
from types import SimpleNamespace
from typing import Any

from requests import Response
from requests.cookies import RequestsCookieJar, extract_cookies_to_jar
from requests.structures import CaseInsensitiveDict
from requests.utils import get_encoding_from_headers
from urllib3 import HTTPResponse, connection

# urllib3 strips the end of a value from version 2.8 on.
VALUE = r"[^\r\n]*[^ \t\r\n]|" if hasattr(connection, "_normalize_header_values") else r"[^\r\n]*"
FIELDS = re.compile(rf"\n([^\s:]+):[ \t]*({VALUE})").findall
CONTENT_TYPES = re.compile(rb"\n(?i:content-type):[ \t]*([^\r\n]*)").findall
GUESS_ENCODING = vars(Response)["apparent_encoding"].fget
REMEMBERED_BYTES_MAX = 16 << 10
GZIP_WINDOW = 16 + zlib.MAX_WBITS


def build(adapter: Any, request: Any, seconds: float, status: int, head: bytes, body: bytes) -> Any:
    lower = head.lower()
    content = body if b"\ncontent-encoding:" not in lower else gunzipped(lower, body)
    response = Response.__new__(Response)
    response.__dict__ = {
        "_content": False if content is None else content,
        "_content_consumed": content is not None,
        "_next": None,
        "status_code": status,
        "reason": head[len(b"HTTP/1.1 200") : head.find(b"\n")].decode("latin-1").strip(),
        "url": request.url,
        "history": [],
        "request": request,
        "connection": adapter,
        "_wire_head": head,
        "_wire_unread": body if content is None else b"",
        "_wire_seconds": seconds,
        "_wire_has_cookies": b"\nset-cookie" in lower,
    }
    return response


def gunzipped(lower_head: bytes, body: bytes) -> bytes | None:
    """The usual case. urllib3 decodes all others, and raises their errors."""
    if b"\ncontent-encoding: gzip\r" not in lower_head or lower_head.count(b"\ncontent-encoding:") > 1:
        return None
    decoder = zlib.decompressobj(GZIP_WINDOW)
    try:
        content = decoder.decompress(body)
    except zlib.error:
        return None
    return content if decoder.eof and not decoder.unused_data else None


def headers(response: Any) -> Any:
    joined: dict[str, tuple[str, str]] = {}
    for name, value in FIELDS(response._wire_head.decode("latin-1")):
        known = joined.get(name.lower())
        joined[name.lower()] = (known[0], f"{known[1]}, {value}") if known else (name, value)
    return CaseInsensitiveDict(joined.values())


@lru_cache(maxsize=64)
def encoding_of(content_type: bytes) -> Any:
    return get_encoding_from_headers(CaseInsensitiveDict({"content-type": content_type.decode("latin-1")}))


def encoding(response: Any) -> Any:
    return encoding_of(b", ".join(CONTENT_TYPES(response._wire_head)))


@lru_cache(maxsize=64)
def guessed_encoding(content: bytes) -> Any:
    return GUESS_ENCODING(SimpleNamespace(content=content))


def apparent_encoding(response: Any) -> Any:
    """`text` needs it if the content type says nothing. The guess is slow, and bodies often repeat."""
    content = response.content
    is_small = type(content) is bytes and len(content) <= REMEMBERED_BYTES_MAX
    return guessed_encoding(content) if is_small else GUESS_ENCODING(response)


def raw(response: Any) -> Any:
    fields: Any = FIELDS(response._wire_head.decode("latin-1"))
    message = HTTPMessage()
    for name, value in fields:
        message.set_raw(name, value)
    original: Any = SimpleNamespace(msg=message, isclosed=lambda: True, close=lambda: None)
    return HTTPResponse(
        BytesIO(response._wire_unread),
        fields,
        response.status_code,
        version=10 if response._wire_head.startswith(b"HTTP/1.0") else 11,
        reason=response.reason,
        preload_content=False,
        decode_content=False,
        original_response=original,
        enforce_content_length=False,
    )


def cookies(response: Any) -> Any:
    jar = RequestsCookieJar()
    if response._wire_has_cookies:
        extract_cookies_to_jar(jar, response.request, response.raw)
    return jar


def elapsed(response: Any) -> timedelta:
    return timedelta(seconds=response._wire_seconds)


class OnDemand:
    """An attribute for responses that lack it. A subclass would not do: Locust changes their class."""

    def __init__(self, compute: Callable[[Any], Any]) -> None:
        self.compute = compute

    def __get__(self, response: Any, owner: Any = None) -> Any:
        value = response.__dict__[self.compute.__name__] = self.compute(response)
        return value


def install() -> None:
    for compute in (headers, encoding, raw, cookies, elapsed):
        setattr(Response, compute.__name__, OnDemand(compute))
    setattr(Response, apparent_encoding.__name__, property(apparent_encoding))
