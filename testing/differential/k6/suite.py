#!/usr/bin/env -S python3 -B
"""Compares Hyperscale with k6. Exit codes: 0 if they agree, 1 if they differ, 2 if they cannot be compared."""

import argparse
import signal
import sys
from pathlib import Path

from judge import crowds, folder, generated, members
from judge.tools import HOME, CannotJudge, Tool, Tools


def seeds(text: str) -> range:
    start, end = text.split("..")
    return range(int(start), int(end))


def copy_of_imports(text: str) -> tuple[str, Path]:
    prefix, _, path = text.rpartition("=")
    if not Path(path).is_dir():
        raise argparse.ArgumentTypeError(f"{path} is not a folder")
    return prefix or "jslib.k6.io", Path(path).resolve()


def arguments() -> argparse.Namespace:
    tools = argparse.ArgumentParser(add_help=False)
    ours = str(HOME.parents[1] / "target/debug/hyperscale")
    tools.add_argument("--hyperscale", default=ours, metavar="PATH", help="Default: target/debug/hyperscale")
    tools.add_argument("--k6", default="k6", metavar="PATH", help="Default: k6 on the PATH")
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)

    command = commands.add_parser("generated", parents=[tools], help="Compare generated scripts")
    command.add_argument("--cases", type=seeds, default="0..200", metavar="A..B", help="Seeds from A, without B")
    command.add_argument("--only", default="", metavar="REGEX", help="Skip cases whose code does not match")
    command.add_argument("--shrink", type=int, default=10, metavar="N", help="Number of differences to shrink")
    command.add_argument("--samples", action="store_true", help="Also compare the samples of `--out json`")

    command = commands.add_parser("crowds", parents=[tools], help="Compare generated tests with several VUs")
    command.add_argument("--cases", type=seeds, default="0..100", metavar="A..B", help="Seeds from A, without B")
    command.add_argument("--at-once", type=int, default=6, metavar="N", help="Number of cases that run together")
    command.add_argument("--show", action="store_true", help="Print each case")

    commands.add_parser("members", parents=[tools], help="Compare the members of modules and objects")

    command = commands.add_parser("folder", parents=[tools], help="Compare the scripts of a folder, without a network")
    command.add_argument("folder", type=Path, metavar="DIR")
    command.add_argument("--entries", type=Path, metavar="FILE", help="Scripts to run, one per line, relative to DIR")
    command.add_argument(
        "--imports",
        type=copy_of_imports,
        action="append",
        default=[],
        metavar="[HOST/PATH=]FOLDER",
        help="Local copy of imports, by default of jslib.k6.io; repeatable",
    )
    command.add_argument("-e", "--env", action="append", default=[], metavar="NAME=VALUE", help="Variable for scripts")
    command.add_argument("--only", default="", metavar="REGEX", help="Skip scripts whose path does not match")
    command.add_argument("--vus", type=int, default=1, metavar="N", help="Number of VUs of each scenario")
    command.add_argument("--own-load", action="store_true", help="Keep the executors of the scripts, shortened")
    command.add_argument("--show", type=int, default=1, metavar="N", help="Number of differences to show per script")
    return parser.parse_args()


def main() -> int:
    # In the background, SIGINT is ignored. The tools must not inherit that, because some cases interrupt them.
    signal.signal(signal.SIGINT, signal.default_int_handler)

    given = arguments()
    try:
        tools = Tools(Tool.find(given.k6), Tool.find(given.hyperscale))
        if given.command == "generated":
            is_equal = generated.run(tools, given.cases, given.shrink, given.only, with_samples=given.samples)
        elif given.command == "crowds":
            is_equal = crowds.run(tools, given.cases, given.at_once, shows_cases=given.show)
        elif given.command == "members":
            is_equal = members.run(tools)
        else:
            root, imports, only = given.folder.resolve(), dict(given.imports), given.only
            plan = folder.Plan(root, given.entries, imports, given.env, only, given.show, given.vus, given.own_load)
            is_equal = folder.run(tools, plan)
    except CannotJudge as error:
        print(f"conformance: {error}", file=sys.stderr)
        return 2
    return 0 if is_equal else 1


if __name__ == "__main__":
    sys.exit(main())
