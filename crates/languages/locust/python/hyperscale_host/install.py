"""Finds or creates the environment with Locust and the packages of the test."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import sys
import time
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from . import indexes, upgrade
from .dependencies import Imports, Requirements, find_requirements, is_installed, report_skipped
from .environments import guess_locustfiles, missing_modules, probe, python_of_command, pythons_of_project
from .errors import Refusal

# Tells the next interpreter that it is the right one.
MARK = "HYPERSCALE_PYTHON_IS_CHOSEN"
# Each core tries to install, and a manager asks a worker several times before it fails the job.
# For this long, they all get the first failure, and do not wait for the installer's timeouts again.
FAILURE_KEPT_S = 30
# This is uv's default. With its own, pip waits 100 s for an index behind a firewall.
PIP_RETRIES = "3"
CAUSE_LENGTH_MAX = 600


def change_interpreter(settings: dict[str, Any]) -> None:
    """Restarts the process in another environment, unless this one will do."""
    if os.environ.pop(MARK, None):
        return

    directory = settings["directory"]
    if settings.get("is_first"):
        python = python_for_client(settings["arguments"], directory)
    else:
        python = python_for_worker(settings)
    if python:
        os.execve(python, [python, directory], {**os.environ, MARK: "1"})


def python_for_worker(settings: dict[str, Any]) -> str | None:
    """Returns None to keep this interpreter. A worker's folder is not the test's project, so its `.venv` is ignored."""
    lock = settings.get("lock")
    if find_spec("locust") and (not lock or is_installed(lock.splitlines())):
        return None

    installed = None if lock else python_of_command()
    lines = indexes.restore_credentials(lock or settings["locust"], settings.get("package_urls", {}))
    of_client = indexes.Indexes(**settings.get("indexes", {}))
    return installed or environment(lines, None, settings["directory"], of_client)


def python_for_client(arguments: list[str], directory: str) -> str | None:
    """Returns None to keep this interpreter. Packages are installed only if no existing environment has them."""
    locustfiles = guess_locustfiles(arguments)
    named_files = [word.rpartition("=")[2] for word in arguments if word.endswith(".py")]
    if find_spec("locust"):
        if old := upgrade.installed_old_version():
            problem = f"{sys.executable} has Locust {old}"
            return upgraded_environment(problem, find_requirements(named_files), directory)
        is_virtual_environment = sys.prefix != sys.base_prefix
        return None if is_virtual_environment else python_with_missing_imports(locustfiles)

    imports = Imports(locustfiles)
    requirements = find_requirements(named_files)
    command = python_of_command()
    incomplete = []
    for python in filter(None, [*pythons_of_project(locustfiles), command]):
        installation = probe(python, imports, requirements)
        if installation is None:
            continue
        if installation.can_run(imports, requirements):
            if requirements and not installation.has_requirements:
                report_skipped(requirements, "on this machine")
            return python
        incomplete.append(installation)

    if requirements:
        if pin := upgrade.old_pin(requirements):
            return upgraded_environment(f"{requirements.path} requires {pin}", requirements, directory)
        return environment("locust<3", requirements.path, directory)
    if incomplete:
        # The missing imports may be optional. If they are not, Python names them.
        return min(incomplete, key=lambda installation: len(installation.missing_modules)).python
    return environment("locust<3", None, directory)


def upgraded_environment(problem: str, requirements: Requirements | None, directory: str) -> str:
    """Returns an interpreter with the project's packages and a supported Locust, if the user allows that."""
    upgrade.require_consent(problem)
    print(f"{problem}; using a supported Locust instead", file=sys.stderr, flush=True)

    choices = upgrade.choices(upgrade.packages_of_project(requirements))
    # A choice that has failed before is not tried again on every run.
    cached = [choice for choice in choices if (home_of(choice.text, None, directory) / "complete").exists()]
    return upgrade.first_that_works(cached or choices, lambda text: environment(text, None, directory))


def python_with_missing_imports(locustfiles: list[Path]) -> str | None:
    """Returns the project's interpreter if it has the modules that a system-wide Locust lacks."""
    imports = Imports(locustfiles)
    if not missing_modules(imports.external):
        return None

    for python in pythons_of_project(locustfiles):
        installation = probe(python, imports, None)
        if installation and not installation.missing_modules:
            return python
    return None


def environment(lines: str, requirements: Path | None, directory: str, of_client: indexes.Indexes | None = None) -> str:
    """The interpreter of a cached environment. Of several processes, one installs it."""
    home = home_of(lines, requirements, directory)
    python = home / "bin/python"
    failure_file = home.with_suffix(".failed")

    with open(home.with_suffix(".lock"), "w") as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        if (home / "complete").exists() and python.exists():
            return str(python)
        if cause := recent_failure(failure_file):
            raise Refusal(cause)

        print(f"installing {requirements or 'the packages of the test'} into {home}", file=sys.stderr, flush=True)
        listed = Path(directory, "wanted.txt")
        listed.write_text(lines, encoding="utf-8")
        try:
            create_environment(home, [listed, requirements] if requirements else [listed], of_client)
        except Refusal as error:
            failure_file.write_text(f"{os.getppid()} {error}", encoding="utf-8")
            raise
        finally:
            listed.unlink()  # It may have credentials.
        (home / "complete").touch()
    return str(python)


def home_of(lines: str, requirements: Path | None, directory: str) -> Path:
    key = (sys.version + lines).encode() + (with_includes(requirements, set()) if requirements else b"")
    return cache(directory) / hashlib.sha256(key).hexdigest()[:24]


def recent_failure(path: Path) -> str | None:
    """Returns why an install has just failed. A new worker or command may have other settings, so it tries again."""
    if not path.exists() or abs(time.time() - path.stat().st_mtime) > FAILURE_KEPT_S:
        return None
    parent, _, cause = path.read_text("utf-8").partition(" ")
    return cause if parent == str(os.getppid()) else None


def create_environment(home: Path, requirements: list[Path], of_client: indexes.Indexes | None) -> None:
    python = str(home / "bin/python")
    if uv := find_uv():
        run("create an environment", [uv, "venv", "--quiet", "--clear", "--python", sys.executable, str(home)])
        installer = [uv, "pip", "install", "--compile-bytecode", "--python", python]
    else:
        run("create an environment without uv", [sys.executable, "-m", "venv", "--clear", str(home)])
        retries = os.environ.get("PIP_RETRIES") or PIP_RETRIES
        installer = [python, "-m", "pip", "install", "--disable-pip-version-check", "--retries", retries]

    for path in requirements:
        installer += ["-r", str(path)]
    installer.append("--quiet")
    try:
        run("install the packages of the test", installer)
    except Refusal:
        # A worker's own indexes come first, because the client's may be out of its reach. The hashes of the lock
        # make sure that the packages are the same.
        if of_client is None or not (of_client.default or of_client.extra):
            raise
        run("install the packages of the test", installer, indexes.environment_with(of_client))


def with_includes(path: Path, seen: set[Path]) -> bytes:
    """A file of requirements, and those that it names. The installer reports a missing one."""
    if path.resolve() in seen or not path.is_file():
        return b""
    seen.add(path.resolve())
    text = path.read_bytes()
    names = re.findall(rb"(?m)^\s*(?:-[rc]|--requirement|--constraint)[ \t=]*([^\s\0]+)", text)
    return text + b"".join(with_includes(path.parent / os.fsdecode(name), seen) for name in names)


def cache(fallback: str) -> Path:
    path = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "hyperscale/python")
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        print(f"packages are not cached: {error}; set XDG_CACHE_HOME", file=sys.stderr)
        return Path(fallback)
    return path


def find_uv() -> str | None:
    return shutil.which("uv") or shutil.which("uv", path=os.path.dirname(sys.executable))


def run(purpose: str, command: list[str], variables: dict[str, str] | None = None) -> None:
    import subprocess

    variables = variables or indexes.own_environment()
    done = subprocess.run(
        command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    )
    if done.returncode != 0:
        output, _ = indexes.hide_credentials(done.stdout)
        raise Refusal(f"cannot {purpose}: {summarize_output(output)}")


def summarize_output(output: str) -> str:
    """Drops pip's retry counts and object addresses, so that a job can list all workers under one cause."""
    output = re.sub(r"WARNING: Retrying \(Retry\(.*?\)\) after |<[^<>]* at 0x[0-9a-f]+>[:,] ", "", output)
    distinct_lines = dict.fromkeys(output.splitlines())
    return " ".join(word for line in distinct_lines for word in line.split())[-CAUSE_LENGTH_MAX:]
