"""The flags that mean the same in every suite."""

import fnmatch
import os
import re
import shutil
from argparse import ArgumentParser, ArgumentTypeError
from collections.abc import Collection
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def parse_seeds(text: str) -> list[int]:
    """Parses a list such as `7,20..30`. A range excludes its end, and a repeated seed counts once."""
    seeds: list[int] = []
    for part in text.split(","):
        match = re.fullmatch(r"(\d+)(?:\.\.(\d+))?", part)
        if not match:
            raise ArgumentTypeError(f"`{part}` is neither a seed such as 7 nor a range such as 0..100")

        start = int(match[1])
        end = int(match[2]) if match[2] else start + 1
        if end <= start:
            raise ArgumentTypeError(f"the range {part} is empty, because it excludes its end")
        seeds += range(start, end)
    return list(dict.fromkeys(seeds))


def positive_integer(text: str) -> int:
    if int(text) < 1:
        raise ArgumentTypeError("the number must be at least 1")
    return int(text)


def program_path(name: str) -> str:
    path = shutil.which(name)
    if path is None:
        raise ArgumentTypeError(f"cannot find the program {name}")
    # Links stay unresolved, because Python finds its virtual environment by the path that started it.
    return os.path.abspath(path)


def add_program(parser: ArgumentParser, flag: str, default: str | Path) -> None:
    parser.add_argument(flag, type=program_path, default=str(default), metavar="PATH", help="Default: %(default)s")


def add_hyperscale(parser: ArgumentParser) -> None:
    add_program(parser, "--hyperscale", REPOSITORY / "target/debug/hyperscale")


def add_cases(parser: ArgumentParser, default: str) -> None:
    description = "Seeds and ranges, such as 7,20..30. A range excludes its end. Default: %(default)s"
    parser.add_argument("--cases", type=parse_seeds, default=default, metavar="SEEDS", help=description)


def select_names(patterns: str, names: Collection[str]) -> list[str]:
    """Returns the names that match a list such as `redis,kafka*`. Each pattern must match at least one."""
    selected: list[str] = []
    for pattern in patterns.split(","):
        matches = fnmatch.filter(names, pattern)
        if not matches:
            raise ArgumentTypeError(f"`{pattern}` matches none of: {', '.join(names)}")
        selected += matches
    return list(dict.fromkeys(selected))


def add_names(parser: ArgumentParser, flag: str, names: Collection[str]) -> None:
    description = f"Names with commas between them, in which * matches anything. Default: {', '.join(names)}"
    parser.add_argument(
        flag, type=lambda patterns: select_names(patterns, names), default="*", metavar="NAMES", help=description
    )


def add_at_once(parser: ArgumentParser, default: int) -> None:
    description = "Number of cases that run in parallel. Default: %(default)s"
    parser.add_argument("--at-once", type=positive_integer, default=default, metavar="N", help=description)
