"""Runs generated inputs with their own tool and as imported tests, and compares what a server gets.

    judge.py jmeter|curl|postman --binary target/debug/hyperscale --cases 1000 --seed 1

A case must agree, or the import must list a difference. The cases that do neither stay in --keep.
"""

import argparse
import collections
import difflib
import importlib
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import given_cases
from target import Target


def hyperscale(binary, directory, *arguments, environment=None):
    variables = {
        **os.environ,
        "XDG_STATE_HOME": str(directory / "state"),
        "XDG_DATA_HOME": str(directory / "share"),
        **(environment or {}),
    }
    return subprocess.run(
        [binary, *arguments], cwd=directory, env=variables, capture_output=True, text=True, timeout=300, check=False
    )


def listed(test):
    """The differences in the comment at the top of a test."""
    head = test.read_text().split("\n\n")[0].split("# Notes:")[0]
    return [line[4:] for line in head.split("# Differs from the original:")[1:2] for line in line.splitlines()[1:]]


def run(binary, directory, *arguments, environment=None):
    """The summary of the imported test."""
    ended = hyperscale(
        binary,
        directory,
        "run",
        "test.yaml",
        "--quiet",
        "--out",
        "json=result.json",
        *arguments,
        environment=environment,
    )
    if ended.returncode not in (0, 99, 108):
        raise RuntimeError(f"the test has exited with {ended.returncode}:\n{ended.stdout}{ended.stderr}")
    return json.loads((directory / "result.json").read_text())


def difference(theirs, ours):
    """The first lines that differ."""
    changes = [
        it for it in difflib.SequenceMatcher(None, theirs, ours, autojunk=False).get_opcodes() if it[0] != "equal"
    ]
    return "".join(
        f"at {a}, {b - a} lines against {d - c}:\n- {''.join(theirs[a:b][:1])}\n+ {''.join(ours[c:d][:1])}\n"
        for _, a, b, c, d in changes[:1]
    )


def judge(tool, target, binary, directory):
    """The differences that the import lists, and those that the server has seen."""
    name, *flags = tool.write(directory)
    theirs = tool.run(directory / name), target.drain()
    ended = hyperscale(binary, directory, "import", name, "-o", "test.yaml", *flags)
    if ended.returncode != 0:
        is_empty = "no request that can be sent" in ended.stderr
        return ended.stderr.splitlines()[1:] if is_empty else [], ended.stderr if theirs[1] or not is_empty else ""
    try:
        ours = run(binary, directory, *tool.run_flags, environment=tool.environment), target.drain()
    except RuntimeError as error:
        target.drain()
        return [], str(error)
    both = tool.compared(theirs, ours)
    for side, lines in zip(("original", "imported"), both):
        (directory / f"{side}.txt").write_text("\n".join(lines))
    notes, seen = listed(directory / "test.yaml"), difference(*both)
    # These stand among the notes of a test, because they matter only if the server fails.
    if seen and any(it.target.startswith("/cut") for it in theirs[1]):
        notes += re.findall(r"(?m)^# - (without a response, .*)", (directory / "test.yaml").read_text())
    return notes, seen


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tool", choices=["jmeter", "curl", "postman"])
    parser.add_argument("--binary", type=os.path.abspath, required=True)
    parser.add_argument("--cases", type=int, default=30)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--keep", type=Path)
    parser.add_argument("--files", type=Path, help="judge the plans or collections in this directory instead")
    given = parser.parse_args()
    os.environ.update(no_proxy="*", NO_PROXY="*", LC_ALL="C.UTF-8")
    target, counts, causes = Target(), collections.Counter(), collections.Counter()
    if given.files:
        kind, pattern = (given_cases.Plans, "*.jmx") if given.tool == "jmeter" else (given_cases.Collections, "*.json")
        cases = {it.name: it for it in sorted(given.files.resolve().glob(pattern))}
    else:
        kind = importlib.import_module(f"{given.tool}_cases").Tool
        cases = dict.fromkeys(range(given.seed, given.seed + given.cases))
    tool = kind(target)
    for seed, file in cases.items():
        with tempfile.TemporaryDirectory() as directory:
            tool.random, tool.file = random.Random(seed), file
            notes, seen = judge(tool, target, given.binary, Path(directory))
            verdict = ("listed", "listed, equal")[not seen] if notes else ("silent", "equal")[not seen]
            counts[verdict] += 1
            causes.update({it.split(" (")[0] for it in notes})
            if verdict == "silent" or (file and notes):
                print(f"{seed}: {verdict}; {seen[:700]}", flush=True)
                if given.keep:
                    shutil.copytree(directory, given.keep / str(seed), dirs_exist_ok=True)
    for cause, count in causes.most_common():
        print(f"{count} listed: {cause}")
    print(json.dumps(counts))
    return 1 if counts["silent"] else 0


if __name__ == "__main__":
    sys.exit(main())
