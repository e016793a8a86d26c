"""Runs the cases of a suite in parallel, and reports their results."""

import shlex
import shutil
import sys
import tempfile
import textwrap
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue
from typing import Generic, TypeVar

# A case is named by its seed or by its file.
Name = TypeVar("Name", int, str)
Resource = TypeVar("Resource")


@dataclass
class CaseResult:
    """A case passes if it has no problems. The final report adds up the counts of all cases."""

    problems: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)

    def add_problem(self, counted_as: str, text: str) -> None:
        self.counts[counted_as] += 1
        self.problems.append(text)


class Campaign:
    """The results of one command."""

    def __init__(self) -> None:
        self.results: dict[str, CaseResult] = {}
        self.counts: Counter[str] = Counter()
        self.unmet_requirements: list[str] = []

    def run(
        self, names: Sequence[Name], examine: Callable[[Name, Path], CaseResult], at_once: int, stagger: float = 0
    ) -> None:
        """Examines each case in an empty folder. The first cases start `stagger` seconds apart."""

        def run_case(position: int) -> tuple[CaseResult, Path]:
            if position < at_once:
                time.sleep(position * stagger)
            folder = case_folder(names[position])
            try:
                return examine(names[position], folder), folder
            except Exception as error:
                error.add_note(f"in case {names[position]}, whose files are in {folder}")
                raise

        pool = ThreadPoolExecutor(at_once)
        try:
            for name, (result, folder) in zip(names, pool.map(run_case, range(len(names))), strict=True):
                self.record(name, result, folder)
        finally:
            pool.shutdown(cancel_futures=True)

    def record(self, name: int | str, result: CaseResult, folder: Path | None = None) -> None:
        """Prints the problems of a case. Its folder is kept only if it has any."""
        self.results[str(name)] = result
        self.counts.update(result.counts)

        if result.problems:
            lines = [*result.problems, f"files: {folder}"] if folder else result.problems
            print(f"case {name}", textwrap.indent("\n".join(lines), "  "), sep="\n", flush=True)
        elif folder:
            shutil.rmtree(folder, onerror=raise_unless_gone)

    def require(self, is_met: bool, complaint: str) -> None:
        """Adds a condition on the whole campaign, for example that its cases have sent requests."""
        if not is_met:
            self.unmet_requirements.append(complaint)

    def finish(self, captions: Mapping[str, str] | None = None) -> bool:
        """Prints the counts, or those that `captions` names, and returns whether the campaign has passed."""
        self.require(bool(self.results), "no case has run")
        for key in captions or sorted(self.counts):
            print(f"{self.counts[key]:6}  {captions[key] if captions else key}")

        failed = [name for name, result in self.results.items() if result.problems]
        print(f"{len(self.results) - len(failed)} of {len(self.results)} cases pass")
        if failed:
            print(f"failed cases: {','.join(failed)}")
            print(f"repeat: {repeating_command(sys.argv[1:], failed)}")
        for complaint in self.unmet_requirements:
            print(f"failed: {complaint}")
        return not failed and not self.unmet_requirements


class Pool(Generic[Resource]):
    """Lends resources that are slow to start, such as a cluster or a JVM, to one case at a time."""

    def __init__(self, resources: Iterable[Resource]) -> None:
        self.idle: SimpleQueue[Resource] = SimpleQueue()
        for resource in resources:
            self.idle.put(resource)

    @contextmanager
    def borrow(self) -> Iterator[Resource]:
        resource = self.idle.get()
        try:
            yield resource
        finally:
            self.idle.put(resource)


def run_example(example: Callable[[Resource], None], resource: Resource) -> CaseResult:
    """Runs a fixed case, which fails by raising an exception."""
    try:
        example(resource)
    except Exception:
        return CaseResult([traceback.format_exc()])
    return CaseResult(counts=Counter(examples=1))


def repeating_command(arguments: Sequence[str], failed: Sequence[str]) -> str:
    """The command that repeats the failed seeds, or all cases if another kind of case has failed."""
    words = list(arguments)
    if "--cases" in words and all(name.isdigit() for name in failed):
        words[words.index("--cases") + 1] = ",".join(failed)
    return shlex.join(["testing/differential/run", *words])


def case_folder(name: int | str) -> Path:
    return Path(tempfile.mkdtemp(prefix=f"differential-{name}-"))


def raise_unless_gone(_function: object, _path: str, details: tuple[object, BaseException, object]) -> None:
    """The Python processes of a killed worker remove their own folders, perhaps just while we do."""
    _, error, _ = details
    if not isinstance(error, FileNotFoundError):
        raise error
