"""Runs inputs with their own tool and as imported tests, and compares what a server receives.

Each request and outcome must agree, unless the importer lists a difference that concerns it.
"""

import argparse
import json
import os
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random

from ..campaign import Campaign, CaseResult, Pool
from ..intended import IntendedDifferences
from ..options import add_at_once, add_cases, add_hyperscale
from ..processes import start_in
from .curl import Curl
from .jmeter import JMeter
from .notes import Note, Scope, notes_under
from .postman import Postman
from .reference import Reference
from .transcript import Transcript, unexcused

TOOLS: dict[str, type[Reference]] = {"jmeter": JMeter, "curl": Curl, "postman": Postman}
LIMIT_SECONDS = 300
# The test has passed, has failed a threshold, or has stopped itself.
EXPECTED_EXIT_CODES = (0, 99, 108)

EQUAL = "equal, with nothing listed"
LISTED_EQUAL = "equal, with a listed difference"
EXCUSED = "different, but only where listed"


def examine(tool: Reference, hyperscale: str, path: Path) -> CaseResult:
    folder = path.parent
    tool.target.has_cut_response = False
    original = tool.run(path)
    has_lost_response = tool.target.has_cut_response
    (folder / "original.txt").write_text(str(original), encoding="utf-8")

    command = [hyperscale, "import", path.name, "-o", "test.yaml", *tool.import_flags]
    ending = start_in(folder, command).wait(LIMIT_SECONDS)
    if ending.code != 0:
        if "no request that can be sent" not in ending.stderr:
            return CaseResult([f"the import has exited with {ending.code}:", ending.stderr])
        notes = [Note.parse(line.strip()) for line in ending.stderr.splitlines()[1:]]
        return evaluate(Transcript(original.requests), Transcript(), notes, tool.scope(path, notes))

    command = [hyperscale, "run", "test.yaml", "--quiet", "--out", "json=result.json", *tool.run_flags]
    ending = start_in(folder, command, tool.run_variables).wait(LIMIT_SECONDS)
    requests = tool.target.take()
    if ending.code not in EXPECTED_EXIT_CODES:
        return CaseResult([f"the test has exited with {ending.code}:", ending.output])
    imported = tool.transcribe_import(json.loads((folder / "result.json").read_bytes()), requests)
    (folder / "imported.txt").write_text(str(imported), encoding="utf-8")

    test = (folder / "test.yaml").read_text(encoding="utf-8")
    notes = notes_under("Differs from the original", test)
    if has_lost_response and unexcused(original, imported, Scope()):
        # The importer lists these differences as mere remarks, because they matter only if the server fails.
        notes += [note for note in notes_under("Notes", test) if note.cause.startswith("without a response, ")]
    return evaluate(original, imported, notes, tool.scope(path, notes))


def evaluate(original: Transcript, imported: Transcript, notes: list[Note], scope: Scope) -> CaseResult:
    result = CaseResult()
    result.counts.update({f"listed: {note.cause}" for note in notes})

    if not unexcused(original, imported, Scope()):
        result.counts[LISTED_EQUAL if notes else EQUAL] += 1
    elif found := unexcused(original, imported, scope):
        result.problems += map(str, found[:3])
        result.problems += [f"not excused by: {note.cause} ({'; '.join(note.places)})" for note in notes]
    else:
        result.counts[EXCUSED] += 1
    return result


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("tool", choices=TOOLS)
    add_hyperscale(parser)
    add_cases(parser, "1..31")
    add_at_once(parser, 1)
    parser.add_argument("--files", type=Path, metavar="DIR", help="Run these plans or collections instead of seeds")
    parser.add_argument(
        "--min-equal", type=int, default=0, metavar="N", help="Fail unless N cases are equal with nothing listed"
    )
    parser.add_argument("--excused", nargs="*", metavar="CASE", help="Fail unless exactly these cases differ as listed")


def run(options: argparse.Namespace) -> bool:
    os.environ["LC_ALL"] = "C.UTF-8"
    tool_class = TOOLS[options.tool]
    table = IntendedDifferences(f"imports {options.tool}")
    campaign = Campaign()
    names = [str(seed) for seed in options.cases]
    if options.files:
        names = sorted(file.name for file in options.files.glob(tool_class.file_pattern))

    with ExitStack() as stack:
        tools = Pool(stack.enter_context(closing(tool_class(table))) for _ in names[: options.at_once])

        def examine_case(name: str, folder: Path) -> CaseResult:
            with tools.borrow() as tool:
                if options.files:
                    path = tool.adapt(options.files / name, folder)
                else:
                    path = tool.generate(Random(int(name)), folder)
                return examine(tool, options.hyperscale, path)

        campaign.run(names, examine_case, options.at_once)

    excused = [name for name, result in campaign.results.items() if result.counts[EXCUSED]]
    if excused:
        print(f"cases that differ as listed: {' '.join(excused)}")
    if options.excused is not None:
        campaign.require(set(excused) == set(options.excused), f"exactly {options.excused} should differ as listed")
    campaign.require(campaign.counts[EQUAL] >= options.min_equal, f"fewer than {options.min_equal} cases are {EQUAL}")
    table.report()
    return campaign.finish()
