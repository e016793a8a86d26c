"""The files that a test reads and that Locust writes, so that the client can keep them apart."""

from __future__ import annotations

import os
import sys
from argparse import Namespace
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .errors import is_own

CSV_TABLES = "stats", "stats_history", "failures", "exceptions"
# The starts of the tables and the reports of an earlier run, in lower case.
TABLE_STARTS = b"type,name,", b"timestamp,user count,", b"method,name,error,", b"count,message,"
REPORT_STARTS = *TABLE_STARTS, b"<!doctype html", b"[]", b'[\n    {\n        "name":'
START_BYTES = 64


class Inputs:
    """Notes the files that this process opens for reading, until it has loaded the test."""

    def __init__(self) -> None:
        self.opened: set[str] = set()
        self.is_watching = True
        sys.addaudithook(self.on_event)

    def on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        if self.is_watching and event == "open":
            path, _, flags = arguments
            if not isinstance(path, int) and not flags & (os.O_WRONLY | os.O_CREAT):
                self.opened.add(os.path.abspath(os.fsdecode(path)))

    def so_far(self, locustfiles: Iterable[str], code_words: Iterable[str], parsed: Namespace) -> list[str]:
        """Users open their files only under load, so the files that the code names count too. The code can also
        compute a name, so Locust's own outputs may replace nothing but an earlier report."""
        folders = {Path.cwd(), *(Path(it).parent for it in locustfiles)}
        named = {os.path.abspath(folder / word) for folder in folders for word in code_words}
        # Listeners often name the reports and the log, to read them at the end.
        unread = {os.path.abspath(parsed.logfile)} if parsed.logfile else set()
        named.update(path for _, path in outputs(parsed))

        was_watching, self.is_watching = self.is_watching, False
        named = {it for it in named - unread if os.path.isfile(it) and not is_report(it)}
        self.is_watching = was_watching
        return sorted(it for it in {*self.opened, *named} if is_own(it) and it.isprintable())


def is_report(path: str) -> bool:
    try:
        with open(path, "rb") as file:
            start = file.read(START_BYTES).lstrip().lower()
        return not start or start.startswith(REPORT_STARTS)
    except PermissionError:
        return False


def json_file(parsed: Namespace) -> str | None:
    name = getattr(parsed, "json_file", None)
    return f"{name}.json" if name else None


def outputs(parsed: Namespace) -> list[tuple[str, str]]:
    """The files that Locust writes on this machine, each after its flag."""
    named = [("--html", parsed.html_file), ("--logfile", parsed.logfile), ("--json-file", json_file(parsed))]
    if parsed.csv_prefix:
        named += [("--csv", f"{parsed.csv_prefix}_{table}.csv") for table in CSV_TABLES]
    return [(flag, os.path.abspath(name)) for flag, name in named if name]
