"""Runs plans with JMeter. A source is a sampler, named by its label."""

import re
import shutil
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from ..intended import IntendedDifferences
from ..processes import CannotCompare
from ..recording import Request
from .given_cases import adapt_plan
from .jmeter_cases import Plan
from .jmeter_scope import TIMERS, scope_in_plan
from .normalize import normalize, without_chance
from .notes import Note, Scope
from .reference import Driver, Reference, Span, with_sources
from .transcript import Sent, Transcript

JVM_FLAGS = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-Dfile.encoding=UTF-8",
    "-Duser.timezone=UTC",
    "-Djava.awt.headless=true",
)
# A counter that parallel threads share. Its values are compared apart from the requests that carry them.
SHARED_COUNTER = re.compile(r"shared\d+")


@dataclass(frozen=True)
class Sample:
    label: str
    has_passed: bool


class JMeter(Reference):
    file_pattern = "*.jmx"

    def __init__(self, table: IntendedDifferences) -> None:
        super().__init__(table)
        program = shutil.which("jmeter")
        if program is None:
            raise CannotCompare("cannot find the program jmeter")

        home = Path(program).resolve().parent.parent
        classes = f"{home}/lib/*:{home}/lib/ext/*:{home}/bin/ApacheJMeter.jar"
        self.driver = Driver(["java", *JVM_FLAGS, "-cp", classes, Path(__file__).with_name("Plans.java"), home])

    def generate(self, random: Random, folder: Path) -> Path:
        plan = Plan(random, self.target.port, folder)
        self.is_generated = True
        self.target.is_steady = plan.is_parallel

        path = folder / "plan.jmx"
        path.write_text(plan.text(), encoding="utf-8")
        return path

    def adapt(self, file: Path, folder: Path) -> Path:
        self.is_generated = False
        return adapt_plan(file, folder, self.target.port)

    def run(self, path: Path) -> Transcript:
        self.spans: list[Span] = []
        samples = []
        delays_before_samples = [0]
        for line in self.driver.run(str(path)):
            kind, _, details = line.partition(" ")
            if kind == "delay":
                delays_before_samples[-1] += int(details)
            elif kind == "sample":
                has_passed, start, end, label = details.split(" ", 3)
                self.spans.append(Span(label, int(start) / 1e9, int(end) / 1e9))
                samples.append(Sample(label, has_passed == "true"))
                delays_before_samples.append(0)

        requests = self.target.take()
        self.request_count = len(requests)
        # The server sees only the pauses between the first sample and the last.
        self.paused_ms = sum(delays_before_samples[1:-1])
        self.counter_sources = {
            span.source
            for request in requests
            for span in self.spans
            if span.contains(request) and SHARED_COUNTER.search(request.target)
        }

        transcript = self.transcribe(samples, requests)
        transcript.requests = with_sources(transcript.requests, requests, self.spans)
        return transcript

    def transcribe_import(self, summary: dict[str, Any], requests: list[Request]) -> Transcript:
        samples = [
            Sample(step["name"], has_passed=number >= step["totals"]["failed"])
            for step in summary["steps"]
            for number in range(step["totals"]["requests"])
        ]
        transcript = self.transcribe(samples, requests)

        has_one_request_per_sample = self.request_count == len(requests) == len(self.spans) > 0
        if has_one_request_per_sample and transcript.is_ordered:
            elapsed_ms = (requests[-1].arrived_at - requests[0].arrived_at) * 1000
            if elapsed_ms < self.paused_ms - 1:
                transcript.outcomes[f"paused {elapsed_ms:.0f} ms of {self.paused_ms}"] = {TIMERS}
        return transcript

    def transcribe(self, samples: list[Sample], requests: list[Request]) -> Transcript:
        transcript = Transcript(is_ordered=not self.target.is_steady)
        texts = without_chance([normalize(request, self.table) for request in requests])

        if transcript.is_ordered:
            previous_client = None
            for text, request in zip(texts, requests, strict=True):
                connection = "reused" if request.client == previous_client else "new"
                transcript.requests.append(Sent(text, connection=connection))
                previous_client = request.client
        else:
            transcript.requests = [Sent(SHARED_COUNTER.sub("", text)) for text in texts]
            if values := sorted(SHARED_COUNTER.findall("".join(texts))):
                transcript.outcomes[" ".join(values)] = self.counter_sources

        counts = Counter(Sample(self.label_of(sample.label), sample.has_passed) for sample in samples)
        for sample, count in counts.items():
            outcome = f"{sample.label} {'passed' if sample.has_passed else 'failed'} {count} times"
            transcript.outcomes[outcome] = {sample.label} if self.is_generated else {span.source for span in self.spans}
            transcript.runs[sample.label] += count
        return transcript

    def label_of(self, name: str) -> str:
        """The importer may rename the samplers of a given plan, so only their totals are compared."""
        return str(re.findall(r"s\d+(?= \d+$|$)", name)[0]) if self.is_generated else "samples"

    def scope(self, path: Path, notes: Sequence[Note]) -> Scope:
        return scope_in_plan(path.read_text(encoding="utf-8"), notes)

    def close(self) -> None:
        self.driver.close()
        super().close()
