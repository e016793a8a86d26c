"""Finds the environments of this machine that have Locust: a project's `.venv`, or that of the `locust` command."""

from __future__ import annotations

import grp
import json
import os
import pwd
import re
import shutil
import stat
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

from .dependencies import Imports, Requirements, is_installed, read_text

# Some private names of Locust are replaced, so `testing/differential/locust` checks both ends of this range.
OLDEST, NEWEST = (2, 29), (2, 49)
SUPPORTED_VERSIONS = "{}.{} to {}.{}".format(*OLDEST, *NEWEST)
CONFIG_FILES = ("~/.locust.conf", "locust.conf", "pyproject.toml")
LOCUSTFILE_SETTING = re.compile(r"(?m)^\s*(?:--)?locustfile[ \t=:]+[\"']?([^\"'#;\r\n]+)")
SHEBANG_BYTES_MAX = 4096
PROBE = f"from {__name__} import print_contents; print_contents()"


@dataclass
class Installation:
    """An environment with a supported Locust, and what else it has for a test."""

    python: str
    missing_modules: list[str]
    has_requirements: bool

    def can_run(self, imports: Imports, requirements: Requirements | None) -> bool:
        has_imports = not self.missing_modules
        if requirements is None:
            return has_imports
        if self.has_requirements:
            # An import that is still missing is optional, unless it comes from a package without a name.
            return has_imports or not requirements.has_editable_packages()
        return has_imports and not requirements.may_affect(imports)


def probe(python: str, imports: Imports, requirements: Requirements | None) -> Installation | None:
    """Asks an interpreter what it has. Returns None if it has no supported Locust, or does not start."""
    import subprocess

    query = json.dumps({"modules": sorted(imports.external), "lines": requirements.lines if requirements else []})
    try:
        output = subprocess.check_output(
            [python, "-B", "-c", PROBE], input=query, text=True, cwd=Path(__file__).parent.parent
        )
        # A `sitecustomize` module may have printed something first.
        contents = json.loads(output.rpartition("\n")[2])
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        print(f"not using {python}: {error}", file=sys.stderr, flush=True)
        return None
    return Installation(python, **contents) if contents else None


def print_contents() -> None:
    """Responds to `probe`, in the other interpreter."""
    query = json.load(sys.stdin)
    contents = {"missing_modules": missing_modules(query["modules"]), "has_requirements": is_installed(query["lines"])}
    print("\n" + json.dumps(contents if has_supported_locust() else None), end="")


def missing_modules(names: Iterable[str]) -> list[str]:
    return [name for name in names if name not in sys.modules and not find_spec(name)]


def has_supported_locust() -> bool:
    from importlib.metadata import PackageNotFoundError, version

    try:
        found = minor_version(version("locust"))
    except PackageNotFoundError:
        return False
    return OLDEST <= found < (NEWEST[0] + 1,)


def minor_version(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in re.findall(r"\d+", version)[:2])


def python_of_command() -> str | None:
    """The interpreter of a `locust` that pipx or uv has installed as a tool. An earlier one may link to Hyperscale."""
    for folder in os.get_exec_path():
        if command := shutil.which("locust", path=folder):
            with open(command, "rb") as file:
                found = re.match(rb"#!(/\S+/python[\d.]*)\s", file.readline(SHEBANG_BYTES_MAX))
            if found:
                return os.fsdecode(found[1])
    return None


def pythons_of_project(locustfiles: list[Path]) -> Iterator[str]:
    """Yields the interpreters of the `.venv` folders that are nearest to the locustfiles and to the current folder."""
    starts = [*(path.parent for path in locustfiles), Path.cwd()]
    for venv in dict.fromkeys(filter(None, map(nearest_venv, starts))):
        if exposed := next(filter(is_open_to_others, paths_to_trust(venv)), None):
            advice = "activate the environment if you trust it"
            print(f"not using {venv}, because another user can change {exposed}; {advice}", file=sys.stderr, flush=True)
        else:
            yield str(venv.resolve() / "bin/python")


def nearest_venv(start: Path) -> Path | None:
    start = start.resolve()
    for folder in [start, *start.parents]:
        if os.path.isfile(folder / ".venv/pyvenv.cfg") and os.path.isfile(folder / ".venv/bin/python"):
            return folder / ".venv"
        if os.path.exists(folder / ".git"):
            break
    return None


def paths_to_trust(venv: Path) -> list[Path]:
    """The paths through which someone could replace an environment, or add code that its Python runs at the start."""
    real = venv.resolve()
    inside = [real / "pyvenv.cfg", real / "bin", real / "bin/python"]
    for pattern in ("lib", "lib/*", "lib/*/site-packages"):
        inside += real.glob(pattern)

    # In a sticky folder such as /tmp, others can add entries, but cannot replace those that are checked here.
    above = [folder for folder in [*venv.parents, *real.parents] if not is_trusted_sticky_folder(folder)]
    return [*above, venv, real, *inside]


def is_trusted_sticky_folder(folder: Path) -> bool:
    status = folder.stat()
    return bool(status.st_mode & stat.S_ISVTX) and has_trusted_owner(status)


def has_trusted_owner(status: os.stat_result) -> bool:
    return status.st_uid in (0, os.geteuid())


def is_open_to_others(path: Path) -> bool:
    status = path.lstat()
    if not has_trusted_owner(status):
        return True
    if stat.S_ISLNK(status.st_mode):
        # The link's owner has chosen its target, but someone else may have taken that name since.
        return not path.exists() or not has_trusted_owner(path.stat())
    if status.st_mode & stat.S_IWOTH:
        return True
    return bool(status.st_mode & stat.S_IWGRP) and not is_private_group(status.st_gid)


def is_private_group(group_id: int) -> bool:
    """Ubuntu and Fedora give each user a group of the same name, and make new files writable for it."""
    try:
        user = pwd.getpwuid(os.geteuid())
        group = grp.getgrgid(group_id)
    except KeyError:
        return False
    return group_id == user.pw_gid and {group.gr_name, *group.gr_mem} == {user.pw_name}


def guess_locustfiles(arguments: list[str]) -> list[Path]:
    """Returns the files that Locust will load. Its parser is not available before an environment is chosen."""
    setting = flag_value(arguments, "-f|--locustfile") or os.environ.get("LOCUST_LOCUSTFILE")
    setting = setting or configured_locustfile(arguments) or "locustfile.py"

    files: list[Path] = []
    for name in setting.split(","):
        path = Path(name.strip()).absolute()
        if os.path.isdir(path):
            files += sorted(path.rglob("*.py"))
        else:
            files.append(path if path.suffix == ".py" else Path(f"{path}.py"))
    return files


def flag_value(arguments: list[str], flags: str) -> str | None:
    """Returns the last value of the flags that a regular expression matches."""
    values = re.findall(rf"\0(?:{flags})(?:[=\0]|(?<=\0-\w))([^\0]+)", "\0" + "\0".join(arguments))
    return values[-1] if values else None


def configured_locustfile(arguments: list[str]) -> str | None:
    values: list[str] = []
    for name in [*map(os.path.expanduser, CONFIG_FILES), flag_value(arguments, "--config")]:
        if name and os.path.isfile(name):
            values += LOCUSTFILE_SETTING.findall(read_text(Path(name)))
    return values[-1] if values else None
