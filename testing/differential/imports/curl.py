"""Runs commands with curl, behind bash or PowerShell. A source is one command, named by its first line."""

import math
import os
import re
import shlex
import shutil
import time
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

from ..processes import CannotCompare, start_in
from ..recording import Request
from .curl_cases import Commands
from .normalize import normalize
from .notes import Note, Scope
from .reference import Reference, Span, with_sources
from .transcript import Sent, Transcript

COMMAND = re.compile(r"\b(?:curl|curl\.exe|Invoke-WebRequest) ")
COOKIE_FILE = "jar"


class Curl(Reference):
    run_variables = {"TEST_OUTSIDE": "from-env"}

    def generate(self, random: Random, folder: Path) -> Path:
        self.commands = Commands(random, self.target.port)
        path = self.commands.write(folder)
        self.script = path.read_text(encoding="utf-8")
        return path

    def run(self, path: Path) -> Transcript:
        folder = path.parent
        start_log = install_wrappers(folder / "bin")
        variables = {
            "OUTSIDE": "from-env",
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "HOME": str(folder),
            "POWERSHELL_TELEMETRY_OPTOUT": "1",
            "POWERSHELL_UPDATECHECK": "Off",
        }
        command = ["curl", *self.commands.words] if self.commands.words else [*self.commands.shell, str(path)]
        if start_in(folder, command, variables).wait(120).code is None:
            raise CannotCompare(f"{path} did not end")
        (folder / COOKIE_FILE).unlink(missing_ok=True)

        # Each command lasts until the next one starts. The first may be `Invoke-WebRequest`, which logs no start.
        clock_offset = time.time() - time.monotonic()
        later_starts = [float(line) - clock_offset for line in start_log.read_text().split()[1:]]
        periods = pairwise([0.0, *later_starts, math.inf])
        spans = [Span(f"line {line}", *period) for line, period in zip(command_lines(self.script), periods)]

        requests = self.target.take()
        return Transcript(with_sources(self.describe(requests), requests, spans))

    def transcribe_import(self, summary: dict[str, Any], requests: list[Request]) -> Transcript:
        return Transcript(self.describe(requests))

    def describe(self, requests: list[Request]) -> list[Sent]:
        return [Sent(normalize(request, self.table, self.script)) for request in requests]

    def scope(self, path: Path, notes: Sequence[Note]) -> Scope:
        return scope_in_script(self.script, notes)


def install_wrappers(folder: Path) -> Path:
    """Writes `curl` and `curl.exe`, which log their start to the returned file and then become the real curl."""
    curl = shutil.which("curl")
    if curl is None:
        raise CannotCompare("cannot find the program curl")

    folder.mkdir()
    log = folder / "starts"
    log.touch()
    for name in ("curl", "curl.exe"):
        wrapper = folder / name
        wrapper.write_text(f'#!/bin/sh\ndate +%s.%N >> {shlex.quote(str(log))}\nexec {shlex.quote(curl)} "$@"\n')
        wrapper.chmod(0o755)
    return log


def command_lines(script: str) -> list[int]:
    return [script.count("\n", 0, match.start()) + 1 for match in COMMAND.finditer(script)]


def scope_in_script(script: str, notes: Sequence[Note]) -> Scope:
    """A note concerns the commands at its lines or with its variables, and later ones that share their cookie file."""
    lines = script.split("\n")
    noted_lines = [line for note in notes for line in note.lines()]
    variables = [name for note in notes for name in note.variables()]

    scope = Scope()
    are_cookies_affected = False
    for first, end in pairwise([*dict.fromkeys(command_lines(script)), len(lines) + 1]):
        text = "\n".join(lines[first - 1 : end - 1])
        is_noted = any(first <= line < end for line in noted_lines)
        reads_variable = any(re.search(rf"\$(env:|\{{)?{name}\b", text) for name in variables)
        if is_noted or reads_variable or (are_cookies_affected and COOKIE_FILE in text):
            scope.requests.add(f"line {first}")
            are_cookies_affected |= COOKIE_FILE in text
    return scope
