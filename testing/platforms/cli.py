"""Checks that a build of Hyperscale works on this system, or under an emulator."""

from __future__ import annotations

import argparse
import shlex
import shutil
import unittest
from pathlib import Path

from .case import Case
from .program import Program, stop_ignoring_ctrl_c


def executable(name: str) -> Path:
    """Returns an absolute path, because each test has its own working directory."""
    found = shutil.which(name) or shutil.which(f"{name}.exe")
    if found is None:
        raise argparse.ArgumentTypeError(f"cannot find the program {name}")
    return Path(found).absolute()


def command(text: str) -> list[str]:
    name, *arguments = shlex.split(text)
    return [str(executable(name)), *arguments]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hyperscale", type=executable, required=True, help="the program to test")
    parser.add_argument("--emulator", type=command, default=[], help="what starts it, such as '.ci/cross arm run'")
    parser.add_argument("--linux-hyperscale", type=executable, help="a native build, for the other nodes of a cluster")
    parser.add_argument("filters", nargs="*", help="run only the tests whose names contain one of these words")
    options = parser.parse_args()

    Case.program = Program(options.hyperscale, options.emulator)
    Case.cluster_program = Program(options.linux_hyperscale) if options.linux_hyperscale else Case.program
    stop_ignoring_ctrl_c()

    package = Path(__file__).parent
    loader = unittest.TestLoader()
    loader.testNamePatterns = [f"*{word}*" for word in options.filters] or None
    suite = loader.discover(str(package), top_level_dir=str(package.parent))
    if suite.countTestCases() == 0:
        parser.error("no test matches the filters")

    # Ctrl-C then lets the current test end its processes.
    unittest.installHandler()
    result = unittest.TextTestRunner(verbosity=2).run(suite)
    return 0 if result.wasSuccessful() and not result.shouldStop else 1
