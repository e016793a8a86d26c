"""The start of every process: the guard, the packages, and then its role."""

from __future__ import annotations

import gc
import json
import os
import signal
import sys
from typing import Any, cast

from . import frames, guard, install
from .environments import NEWEST, OLDEST, SUPPORTED_VERSIONS, minor_version
from .errors import Refusal, describe

DIRECTORY = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


def main() -> None:
    path = os.path.join(DIRECTORY, "settings.json")
    with open(path, encoding="utf-8") as file:
        settings: dict[str, Any] = json.load(file)
    settings.update(directory=DIRECTORY, warnings=[])
    sockets = settings["sockets"]
    guard.start(sockets[0], DIRECTORY)
    try:
        install.change_interpreter(settings)
        os.remove(path)  # It has secrets, and nobody may be left to clean up.
        os.environ.update(settings["variables"])
        require_libev(settings["warnings"])
        check_locust(settings["warnings"])
    except (Refusal, Exception) as error:
        why = describe(error)
        if settings.get("is_first"):
            os.write(sockets[2], json.dumps({"Err": {"refused": why}}).encode() + b"\n")
        else:
            os.write(sockets[1], frames.HEADER.pack(len(frames.text(why)), frames.UNFIT, 0) + frames.text(why))
        sys.exit(1)
    for socket in sockets:
        os.set_inheritable(socket, False)
    keep_ignored_signals()
    output: Any = sys.stdout
    output.reconfigure(line_buffering=True)
    if settings.get("is_first"):
        from . import first

        first.main(settings)
    else:
        from . import worker
        from .worker_settings import WorkerSettings

        worker.main(cast(WorkerSettings, settings))


def require_libev(warnings: list[str]) -> None:
    """`link.py` needs prepare and check watchers, which gevent's other event loop lacks."""
    if "libuv" in os.environ.get("GEVENT_LOOP", ""):
        del os.environ["GEVENT_LOOP"]
        warnings.append("GEVENT_LOOP is ignored, because Hyperscale needs gevent's default event loop")


def keep_ignored_signals() -> None:
    """Locust handles SIGTERM even if the process was started with that signal ignored."""
    import gevent

    if signal.getsignal(signal.SIGTERM) != signal.SIG_IGN:
        return
    add_handler = gevent.signal_handler

    def add_other_handler(number: int, *more: Any, **named: Any) -> Any:
        return None if number == signal.SIGTERM else add_handler(number, *more, **named)

    gevent.signal_handler = add_other_handler


def check_locust(warnings: list[str]) -> None:
    # Imports make no garbage, so looking for it only costs time, now and in each later collection.
    gc.disable()
    import locust

    gc.freeze()
    gc.enable()
    found = getattr(locust, "__version__", "0.0")
    version, tested = minor_version(found), SUPPORTED_VERSIONS
    if not OLDEST <= version < (NEWEST[0] + 1,):
        raise Refusal(f"Locust {found} of {sys.executable} is not supported; install a version from {tested}")
    if version > NEWEST:
        warnings.append(f"Locust {found} is newer than the versions that Hyperscale is tested with, {tested}")
