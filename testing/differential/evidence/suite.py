"""Checks that a server's metrics count only if they were measured, with real collectors and databases."""

import argparse
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import add_at_once, add_hyperscale, add_names
from . import collected, databases

CASES: dict[str, collected.Case | databases.Locks | databases.LostServer] = {**collected.CASES, **databases.CASES}
STAGGER = 1


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_names(parser, "--cases", CASES)
    # The cases mostly wait for the next scrape.
    add_at_once(parser, 14)


def run(options: argparse.Namespace) -> bool:
    def examine(name: str, folder: Path) -> CaseResult:
        return CaseResult(CASES[name].problems(options.hyperscale, folder))

    campaign = Campaign()
    campaign.run(options.cases, examine, options.at_once, STAGGER)
    return campaign.finish()
