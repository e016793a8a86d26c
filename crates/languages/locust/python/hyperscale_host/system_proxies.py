"""Reads the proxy settings of macOS before a fork.

`urllib.request`, and with it `requests` and most other HTTP clients, asks a system framework for these settings. That
call can crash a forked process, so the workers use values that a fresh process has read.
"""

from __future__ import annotations

import json
import os
import posix
import sys
import urllib.request
from contextlib import suppress

READ_SETTINGS = "import _scproxy, json; print(json.dumps([_scproxy._get_proxies(), _scproxy._get_proxy_settings()]))"


def read_in_advance() -> None:
    """Does nothing on other systems, where `urllib.request` lacks these functions."""
    functions = vars(urllib.request)
    if "_get_proxies" not in functions:
        return

    proxies, settings = json.loads(python_output(READ_SETTINGS))
    # Callers may change the results.
    functions["_get_proxies"] = proxies.copy
    functions["_get_proxy_settings"] = settings.copy


def python_output(code: str) -> bytes:
    """Uses `posix`, because gevent's versions of `subprocess` and `os` would run the greenlets of the locustfile."""
    reader, writer = posix.pipe()
    to_pipe = [(posix.POSIX_SPAWN_DUP2, writer, 1)]
    child = posix.posix_spawn(sys.executable, [sys.executable, "-c", code], os.environ, file_actions=to_pipe)
    posix.close(writer)

    with open(reader, "rb") as pipe:
        output = pipe.read()
    with suppress(ChildProcessError):  # gevent may have collected it.
        posix.waitpid(child, 0)
    return output
