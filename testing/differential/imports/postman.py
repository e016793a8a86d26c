"""Runs collections with Newman. A source is an item, named by its path, such as `folder / request`."""

import json
import os
import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from ..intended import IntendedDifferences
from ..options import REPOSITORY
from ..recording import Request
from .given_cases import adapt_collection
from .normalize import normalize, without_chance
from .notes import Note, Scope
from .postman_cases import Collection
from .reference import Driver, Reference, Span, with_sources
from .transcript import Sent, Transcript

ITERATIONS = 2
SCRIPT_THROWS = "a script throws"
# The checks of an imported test that fail where the original script throws.
SCRIPT_CHECK = re.compile("script runs|is JSON|has ")


class Postman(Reference):
    """Each test that Newman has run must fail in both tools or in neither, and so must the scripts."""

    file_pattern = "*.json"
    import_flags = ("--postman-env", "e.json")
    run_flags = ("--set", f"workflows.collection.load.iterations={ITERATIONS}")

    def __init__(self, table: IntendedDifferences) -> None:
        super().__init__(table)
        environment = {"NODE_PATH": str(REPOSITORY / ".ci/node/node_modules"), **os.environ}
        self.driver = Driver(["node", Path(__file__).with_name("collections.cjs")], environment)

    def generate(self, random: Random, folder: Path) -> Path:
        return Collection(random, self.target.port).write(folder)

    def adapt(self, file: Path, folder: Path) -> Path:
        return adapt_collection(file, folder, self.target.port)

    def run(self, path: Path) -> Transcript:
        options = {
            "collection": str(path),
            "environment": str(path.with_name("e.json")),
            "workingDir": str(path.parent),
            "timeoutRequest": 3000,
            "iterationCount": ITERATIONS,
        }
        self.items_by_test: dict[str, set[str]] = {}
        self.failures: dict[str, set[str]] = {}
        self.spans: list[Span] = []
        start = time.monotonic()

        for event in map(json.loads, self.driver.run(json.dumps(options))):
            item = event["item"]
            if event["kind"] == "finished":
                self.spans.append(Span(item, start, event["time"]))
                start = event["time"]
            elif event["kind"] == "threw":
                self.failures.setdefault(SCRIPT_THROWS, set()).add(item)
            elif test := " ".join(event["test"].split())[:80].rstrip():  # The importer shortens names like this.
                self.items_by_test.setdefault(test, set()).add(item)
                if event["kind"] == "failed":
                    self.failures.setdefault(f"{test} fails", set()).add(item)

        requests = self.target.take()
        return Transcript(with_sources(self.describe(requests), requests, self.spans), self.failures)

    def transcribe_import(self, summary: dict[str, Any], requests: list[Request]) -> Transcript:
        outcomes: dict[str, set[str]] = {}
        for check in summary["checks"]:
            if not check["failed"]:
                continue

            # After a script has thrown, Newman skips its tests, which the imported test may count as failed.
            failure = f"{check['name']} fails"
            may_be_skipped = SCRIPT_THROWS in self.failures and failure not in self.failures
            if check["name"] in self.items_by_test and not may_be_skipped:
                outcomes[failure] = self.items_by_test[check["name"]]
            if SCRIPT_CHECK.match(check["name"]):
                outcomes.setdefault(SCRIPT_THROWS, set()).update(self.items_of_step(check["step"]))
        return Transcript(self.describe(requests), outcomes)

    def items_of_step(self, step: str) -> set[str]:
        items = {span.source for span in self.spans}
        return {item for item in items if re.search(rf"\b{re.escape(item.rpartition(' / ')[2])}\b", step)}

    def describe(self, requests: list[Request]) -> list[Sent]:
        return [Sent(text) for text in without_chance([normalize(request, self.table) for request in requests])]

    def scope(self, path: Path, notes: Sequence[Note]) -> Scope:
        return scope_in_collection(json.loads(path.read_text(encoding="utf-8")), notes)

    def close(self) -> None:
        self.driver.close()
        super().close()


@dataclass(frozen=True)
class Item:
    path: str
    text: str  # Its JSON, with the scripts and authentication that it inherits.

    def is_within(self, place: str) -> bool:
        return self.path == place or self.path.startswith(f"{place} / ")

    def variables_read(self) -> set[str]:
        return set(map(variable_key, re.findall(r"""(?:\{\{|\.get\w*\(\\?["'])([\w.-]+)""", self.text)))

    def variables_set(self) -> set[str]:
        return set(map(variable_key, re.findall(r"""\.(?:un)?set\w*\(\\?["']([\w.-]+)""", self.text)))


def variable_key(name: str) -> str:
    """A note spells a variable as an environment variable, so case and punctuation cannot count."""
    return re.sub(r"[\W_]", "", name).upper()


def items_in(node: dict[str, Any], path: tuple[str, ...] = (), inherited: str = "") -> Iterator[Item]:
    text = inherited + json.dumps([node.get(key) for key in ("auth", "event", "request")])
    if "request" in node:
        yield Item(" / ".join(path), text)
    for child in node.get("item", []):
        yield from items_in(child, (*path, child.get("name", "")), text)


def scope_in_collection(collection: dict[str, Any], notes: Sequence[Note]) -> Scope:
    """A note concerns the items at its places, and all that read a variable which a concerned item sets."""
    items = set(items_in(collection))
    affected = {item for item in items for note in notes if any(map(item.is_within, note.places))}
    variables = {variable_key(name) for note in notes for name in note.variables()}

    while True:
        variables.update(*(item.variables_set() for item in affected))
        readers = {item for item in items - affected if item.variables_read() & variables}
        if not readers:
            paths = {item.path for item in affected}
            return Scope(requests=paths, outcomes=paths)
        affected |= readers
