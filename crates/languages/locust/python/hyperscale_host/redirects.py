"""Keeps the credentials of a request from following a redirect to another origin.

Locust's clients remove only `Authorization`. Here, as in a script, a header is a credential if its name suggests one,
or if it has a value from outside the test.
"""

from __future__ import annotations

import os
from collections.abc import Callable, MutableMapping
from functools import wraps
from typing import Any, TypedDict
from urllib.parse import urlsplit

from geventhttpclient.useragent import CompatRequest
from locust.clients import HttpSession
from requests import PreparedRequest, Response

from . import options, replaced_hosts

# A shorter value, such as `en_US`, could be part of any header by chance.
VALUE_LENGTH_MIN = 6


class HeaderWords(TypedDict):
    """The name of a credential has one of the `identifying` words, and none of the `neutral` ones."""

    identifying: list[str]
    neutral: list[str]


def origin_of(url: str) -> tuple[str, str | None, int | None]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or replaced_hosts.STANDARD_PORTS.get(parts.scheme)


def outside_values() -> list[str]:
    """The values of all variables, and of the file's own options."""
    parsed = replaced_hosts.environment and replaced_hosts.environment.parsed_options
    own_options = options.given_of_file(parsed).values() if parsed else ()
    return [value for value in (*os.environ.values(), *own_options) if len(value) >= VALUE_LENGTH_MIN]


def remove_credentials(headers: MutableMapping[str, Any], words: HeaderWords) -> None:
    values = outside_values()
    for name, value in list(headers.items()):
        # The client has chosen the cookies for the new origin already.
        if name.lower() == "cookie":
            continue

        is_identifying = any(word in name.lower() for word in words["identifying"])
        is_neutral = any(word in name.lower() for word in words["neutral"])
        text = value.decode("latin-1") if isinstance(value, bytes) else str(value)
        if (is_identifying and not is_neutral) or any(outside in text for outside in values):
            headers.pop(name, None)


def install(words: HeaderWords) -> None:
    rebuild_auth: Callable[..., None] = HttpSession.rebuild_auth
    redirect: Callable[..., None] = CompatRequest.redirect

    @wraps(rebuild_auth)
    def rebuild_without_credentials(session: HttpSession, request: PreparedRequest, response: Response) -> None:
        if origin_of(request.url or "") != origin_of(response.request.url or ""):
            remove_credentials(request.headers, words)
        # This adds what `.netrc` has for the new host.
        rebuild_auth(session, request, response)

    @wraps(redirect)
    def redirect_without_credentials(request: CompatRequest, *more: Any) -> None:
        previous = origin_of(str(request.url))
        redirect(request, *more)
        if origin_of(str(request.url)) != previous:
            remove_credentials(request.headers, words)

    # The class between Locust's session and that of `requests` is ours, so other sessions stay as they are.
    setattr(HttpSession.__bases__[0], rebuild_auth.__name__, rebuild_without_credentials)
    setattr(CompatRequest, redirect.__name__, redirect_without_credentials)
