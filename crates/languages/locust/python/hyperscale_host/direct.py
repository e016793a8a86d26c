"""Prepares ordinary requests as `requests` would, in a fraction of its time, and serializes them.

Each function returns None for anything unusual, which the library then handles itself.
"""

from __future__ import annotations

import re
from functools import lru_cache
from time import time
from typing import Any

import urllib3
from requests import PreparedRequest, models
from requests.adapters import HTTPAdapter
from requests.cookies import RequestsCookieJar, get_cookie_header
from requests.structures import CaseInsensitiveDict
from urllib3.util import parse_url
from urllib3.util.url import _encode_target

# URLs that neither library changes: no default port, escape, empty query, or leading dot.
PLAIN_URL = re.compile(
    r"https?://([a-z0-9][a-z0-9.-]*(?<!\.)(?::(?!80/|443/)[1-9]\d{0,4})?)"
    r"((?:/(?![./])[\w.~!$&'()*+,=:@-]*)+(?:\?[\w.~!$&'()*+,;=:@/?-]+)?)",
    re.ASCII,
).fullmatch
TOKEN = r"[\w!#$%&'*+.^`|~-]+"
VALID_FIELD = re.compile(rf"{TOKEN}: (?:[!-~\xa1-\xff][\t -\xff]*)?", re.ASCII).fullmatch
VALID_START = re.compile(rf"{TOKEN} \S+ HTTP/1\.1\r\n", re.ASCII).fullmatch
WITHOUT_BODY = frozenset(["GET", "HEAD", "DELETE", "TRACE", "OPTIONS"])
USUAL_METHODS = WITHOUT_BODY | {"POST", "PUT", "PATCH"}
ADAPTER = HTTPAdapter()


def normalized(url: str, query: str) -> Any:
    whole = f"{url}{'&' if '?' in url else '?'}{query}" if query else url
    return whole if plain_parts(whole) and not url.endswith("?") else by_library(url, query)


@lru_cache(maxsize=256)
def by_library(url: str, query: str) -> Any:
    request = PreparedRequest()
    request.prepare_url(url, query)
    return request.url if "@" not in url and str(request.url).startswith(("http://", "https://")) else None


@lru_cache(maxsize=256)
def plain_parts(url: str) -> tuple[str, str, str, bytes] | None:
    """As `parts_of`, for a plain URL."""
    plain = PLAIN_URL(url)
    return (plain[1], plain[2], plain[2], url.encode()) if plain else None


@lru_cache(maxsize=256)
def parts_of(url: str) -> tuple[str, str, str, bytes] | None:
    """The `Host`, the target on the wire, the default name, and the URL for the engine."""
    request = PreparedRequest()
    request.url = url
    try:
        parsed, target = parse_url(url), _encode_target(ADAPTER.request_url(request, {}))
    except ValueError:
        return None
    if not parsed.host or parsed.host.endswith(".") or "%" in parsed.host:
        return None
    host = parsed.host if parsed.port in (None, 443 if parsed.scheme == "https" else 80) else str(parsed.netloc)
    return host, target, request.path_url, f"{parsed.scheme}://{host}{target}".encode()


def prepare(session: Any, method: str, url: str, arguments: dict[str, Any]) -> Any:
    get = arguments.get
    params, given, data, json = get("params"), get("headers"), get("data"), get("json")
    if (params and type(params) is not dict) or (given is not None and type(given) is not dict):
        return None
    if (data and type(data) not in (str, bytes, dict)) or type(session.headers) is not CaseInsensitiveDict:
        return None
    fields = dict(dict.items(session.headers._store))  # The iterator of an OrderedDict is slow.
    if given:
        for name, value in given.items():
            if type(name) is not str or ":" in name:
                return None
            fields[name.lower()] = name, value
    request: Any = PreparedRequest.__new__(PreparedRequest)
    headers: Any = CaseInsensitiveDict.__new__(CaseInsensitiveDict)
    headers._store, method = fields, method.upper()
    url = normalized(url, request._encode_params(params) if params else "")
    if url is None or "host" in fields or type(session.cookies) is not RequestsCookieJar:
        return None
    request.__dict__ = {
        "method": method,
        "url": url,
        "headers": headers,
        "body": None,
        "hooks": {"response": []},
        "_cookies": session.cookies,
        "_body_position": None,
    }
    if request._cookies._cookies and "cookie" not in fields:
        cookies = cookie_header(session, request)
        if cookies is not None:
            fields["cookie"] = "Cookie", cookies
    if data or json is not None or method != "GET":
        try:
            if data or json is None:
                request.prepare_body(data or None, None, json)
            else:
                request.body = json_body(json, fields)
        except Exception:  # The library raises it again, unless it finds an invalid header first.
            return None
    return request


def json_body(value: Any, fields: dict[str, tuple[str, str]]) -> bytes:
    """Encodes a value with the JSON module that `requests` uses, and adds its headers to `fields`."""
    body: bytes = vars(models)["complexjson"].dumps(value, allow_nan=False).encode()
    fields["content-length"] = "Content-Length", str(len(body))
    fields.setdefault("content-type", ("Content-Type", "application/json"))
    return body


def cookie_header(session: Any, request: Any) -> Any:
    """Asks the library again only if something has changed that its answer depends on."""
    url = request.url
    state: list[Any] = [url[: url.find("/", 8)]]
    for paths in session.cookies._cookies.values():
        for path, cookies in paths.items():
            if path != "/":
                state.append(url)
            for it in cookies.values():
                state += it, it.value, it.secure, it.expires is None or it.expires > time()
    known = session._hyperscale_cookies
    if known[0] != state:
        known = session._hyperscale_cookies = state, get_cookie_header(copy_of(session.cookies), request)
    return known[1]


def copy_of(cookies: Any) -> Any:
    """The jar that `requests` gives a request: with the default policy."""
    jar = RequestsCookieJar()
    jar.update(cookies)
    return jar


def serialize(request: Any, host: str, target: str) -> tuple[bytes, bytes] | None:
    """The head and the body that urllib3 would write."""
    fields, body = getattr(request.headers, "_store", None), request.body
    if fields is None or "transfer-encoding" in fields or "upgrade" in fields:
        return None
    if type(body) is str and (body.isascii() or urllib3.__dict__["__version__"] >= "2"):
        body = body.encode()
    if body is None and "content-length" not in fields:
        if request.method not in WITHOUT_BODY:
            return None
    elif type(body or b"") is not bytes or fields.get("content-length", "--")[1] != str(len(body or b"")):
        return None

    try:
        lines = header_lines(host, *fields.values())
    except (TypeError, ValueError):  # A field is not text, or invalid.
        return None

    start = f"{request.method} {target} HTTP/1.1\r\n"
    # A target of printable characters without a space is the usual case, and much faster to check.
    is_usual = request.method in USUAL_METHODS and target and target.isprintable() and " " not in target
    return (start.encode("latin-1") + lines, body or b"") if is_usual or VALID_START(start) else None


@lru_cache(maxsize=2048)
def header_lines(host: str, *fields: tuple[str, str]) -> bytes:
    """Serializes the headers, after those that urllib3 adds. A user sends the same ones again and again."""
    lines = "".join(map(line_of, fields))

    names = {name.lower() for name, _ in fields}
    if "user-agent" not in names:
        lines = line_of(("User-Agent", "python-urllib3/" + urllib3.__dict__["__version__"])) + lines
    if "accept-encoding" not in names:
        lines = line_of(("Accept-Encoding", "identity")) + lines
    if "host" not in names:
        lines = line_of(("Host", host)) + lines
    return f"{lines}\r\n".encode("latin-1")


@lru_cache(maxsize=2048)
def line_of(field: tuple[str, str]) -> str:
    line = ": ".join(field)
    if not VALID_FIELD(line) or "@@@SKIP_HEADER" in line:
        raise ValueError(line)
    return line + "\r\n"
