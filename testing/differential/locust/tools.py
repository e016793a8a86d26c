"""Starts Locust and `hyperscale locust` through one interface, so that a check can run against either."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from ..processes import CannotCompare, Process, start_in, until
from ..recording import closed_port

# Locust, with a faster start and exit.
LOCUST = "import gc; gc.disable(); import locust.main; gc.freeze(); gc.enable(); locust.main.main()"
FIXTURES = Path(__file__).with_name("tests")
LIMIT_SECONDS = 90


@dataclass(frozen=True)
class Tool:
    python: str
    hyperscale: str | None = None  # None for Locust itself.

    @contextmanager
    def running(self, folder: Path, *arguments: str) -> Iterator[Process]:
        """Runs the tool in `folder`, where `output.txt` receives its output as it is written."""
        with closed_port() as port:
            command = [self.hyperscale, "locust"] if self.hyperscale else [self.python, "-c", LOCUST]
            if not self.hyperscale and "--processes" in arguments:
                command += master_flags(port)
            command += arguments
            (folder / "command.txt").write_text(shlex.join(command))

            # Forked workers can outlive their master. They inherit descriptor 3, so `wait` also waits for them.
            redirect = ["sh", "-c", 'exec "$@" 3>&1 >output.txt 2>&1', "sh"]
            process = start_in(folder, redirect + command, {"HYPERSCALE_PYTHON": self.python, "HOME": str(folder)})
            try:
                yield process
            finally:
                if process in Process.running:
                    process.kill()
                    process.wait(LIMIT_SECONDS)

    def requests_by_job(self, folder: Path, *flags: str) -> list[int]:
        """Returns the request count of each job in Hyperscale's history, the oldest first."""
        assert self.hyperscale
        ending = start_in(folder, [self.hyperscale, "history", "--output=json", *flags]).wait(LIMIT_SECONDS)
        if ending.code != 0:
            raise CannotCompare(f"cannot read the history: {ending.output}")
        return [job["requests"] for job in reversed(json.loads(ending.stdout))]


def master_flags(reserved_port: int) -> list[str]:
    """Returns the flags that connect a master and its workers. `closed_port` occupies the port on 127.0.0.1 only."""
    address = ("host=127.0.0.2", f"port={reserved_port}")
    return [f"{flag}-{part}" for flag in ("--master-bind", "--master") for part in address]


def wait_for_output(process: Process, folder: Path, text: str) -> bool:
    """Returns false if the tool exits, or exceeds the time limit, before it has printed `text`."""
    output = folder / "output.txt"
    try:
        until(text, lambda: process.child.poll() is not None or text in output.read_text(), LIMIT_SECONDS)
    except TimeoutError:
        return False
    return text in output.read_text()
