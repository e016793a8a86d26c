"""What the suite needs from each tool whose files Hyperscale imports."""

import subprocess
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

from ..intended import IntendedDifferences
from ..processes import CannotCompare, Command
from ..recording import Request
from .notes import Note, Scope
from .target import Target
from .transcript import Sent, Transcript


class Reference(ABC):
    """A tool with its own target. It handles one case at a time, and the methods are called in this order."""

    file_pattern = "*"
    # For `hyperscale import` and `hyperscale run`.
    import_flags: Sequence[str] = ()
    run_flags: Sequence[str] = ()
    run_variables: Mapping[str, str] = {}

    def __init__(self, table: IntendedDifferences) -> None:
        self.table = table
        self.target = Target()

    @abstractmethod
    def generate(self, random: Random, folder: Path) -> Path:
        """Writes a random input."""

    def adapt(self, file: Path, folder: Path) -> Path:
        """Writes a copy of a given input that sends its requests to the target."""
        raise CannotCompare("--files takes only JMeter plans and Postman collections")

    @abstractmethod
    def run(self, path: Path) -> Transcript:
        """Runs the input with the original tool."""

    @abstractmethod
    def transcribe_import(self, summary: dict[str, Any], requests: list[Request]) -> Transcript:
        """Describes the run of the imported test in the same terms."""

    @abstractmethod
    def scope(self, path: Path, notes: Sequence[Note]) -> Scope:
        """Finds the sources that the notes concern."""

    def close(self) -> None:
        self.target.server.close()


class Driver:
    """A program that runs one input for each line that it reads, because its tool takes seconds to start."""

    def __init__(self, command: Command, environment: Mapping[str, str] | None = None) -> None:
        self.folder = tempfile.TemporaryDirectory()
        self.log = Path(self.folder.name, "log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command,
                cwd=self.folder.name,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )

    def run(self, instruction: str) -> list[str]:
        """Returns the lines that the program prints before `end`."""
        assert self.process.stdin and self.process.stdout
        print(instruction, file=self.process.stdin, flush=True)

        lines = []
        while (line := self.process.stdout.readline()) != "end\n":
            if not line:
                raise CannotCompare(f"the original tool has exited:\n{self.log.read_text()[-3000:]}")
            lines.append(line.rstrip("\n"))
        return lines

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.folder.cleanup()


@dataclass(frozen=True)
class Span:
    """The time during which a source ran, by the monotonic clock that all processes share on Linux."""

    source: str
    start: float
    end: float

    def contains(self, request: Request) -> bool:
        return self.start <= request.arrived_at < self.end


def with_sources(described: Sequence[Sent], requests: Sequence[Request], spans: Sequence[Span]) -> list[Sent]:
    """Finds the source of each request by its time of arrival, so that the input needs no markers."""
    timeline = []
    for sent, request in zip(described, requests, strict=True):
        sources = frozenset(span.source for span in spans if span.contains(request))
        timeline.append((request.arrived_at, replace(sent, sources=sources)))

    for span in spans:
        if not any(map(span.contains, requests)):
            timeline.append((span.start, Sent("", frozenset([span.source]))))
    return [sent for _, sent in sorted(timeline, key=lambda entry: entry[0])]
