"""Finds out which packages a test needs, without running its code.

A `requirements.txt` often belongs to the application under test, and installing it is slow or
impossible. But a test that lacks a package fails, so in every doubtful case the file counts as needed.
"""

from __future__ import annotations

import ast
import os
import re
import sys
import warnings
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterable, Iterator
from pathlib import Path

# Every supported version of Locust installs these modules.
MODULES_OF_LOCUST = frozenset(
    "certifi configargparse flask flask_cors flask_login gevent geventhttpclient greenlet jinja2 locust msgpack "
    "psutil requests urllib3 werkzeug zmq".split()
)
# With these names, code can use a package that no import statement mentions.
INDIRECT_USE = re.compile(
    rb"\b(?:importlib|__import__|pkgutil|runpy|pickle|shelve|dictConfig|fileConfig|sys\.executable|sys\.path)\b"
    rb"|\b(?:exec|eval)\(|\blocust\.contrib\b(?!\.fasthttp)"
)
# Locust's plug-ins, and the packages that Python, Locust, or requests use as soon as they are installed.
EXTENSIONS = re.compile(r"locust|socks|opentelemetry|zstandard|zstd|system.certs|certifi.(?:linux|system)", re.I)
# Modules of the standard library that use a package if it is installed.
OPTIONAL_PACKAGES = {"zoneinfo": "tzdata"}
INCLUDE = re.compile(r"(?:-[rc]|--requirement|--constraint)[ \t=]*([^\s\0]+)")


class Imports:
    """The imports of some locustfiles and of their own modules, including those inside functions."""

    def __init__(self, locustfiles: list[Path]) -> None:
        # Top-level names of the modules that are not part of the test.
        self.external: set[str] = set()
        # False if the test may need modules that are not listed.
        self.is_complete = True

        search_path = map(Path, os.environ.get("PYTHONPATH", "").split(os.pathsep))
        self.roots = {Path.cwd(), *(path.parent for path in locustfiles), *search_path}

        seen = set()
        pending = list(locustfiles)
        while pending:
            path = Path(os.path.abspath(pending.pop()))
            if path not in seen:
                seen.add(path)
                pending += self.scan_file(path)

    def scan_file(self, path: Path) -> list[Path]:
        """Records the external imports of a file, and returns the test's own files that it imports."""
        try:
            source = path.read_bytes()
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")  # Python shows them when it imports the file.
                tree = ast.parse(source, str(path))
        except (OSError, SyntaxError, ValueError, RecursionError):
            # It may be a URL, or need a newer Python. If it is really broken, Locust reports that.
            self.is_complete = False
            return []
        if INDIRECT_USE.search(source):
            self.is_complete = False

        own_files = []
        for level, parts in imported_names(tree):
            roots = {path.joinpath(*[".."] * level)} if level else self.roots
            found = [file for root in roots for file in module_files(root, parts)]
            own_files += found
            if not found and not level:
                self.external.add(parts[0])
        return own_files

    def need_only_locust(self) -> bool:
        # Python 3.9 has no such list, so there every module counts as a package.
        standard_library: frozenset[str] = getattr(sys, "stdlib_module_names", frozenset())
        return self.is_complete and self.external <= MODULES_OF_LOCUST | standard_library


class Requirements:
    """A requirements file, together with the files that it includes."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.lines = list(read_requirements(path, set()))

    def may_affect(self, imports: Imports) -> bool:
        """Whether the file can matter to a test even if all imports of the test are installed."""
        if not imports.is_complete or any(EXTENSIONS.search(line) for line in self.lines):
            return True

        listed = {re.split(r"[^\w.-]", line)[0].lower().replace("-", "_") for line in self.lines}
        return any(OPTIONAL_PACKAGES.get(module, module.lower()) in listed for module in imports.external)

    def has_editable_packages(self) -> bool:
        return any(line.startswith(("-e", "--editable", ".", "/")) for line in self.lines)


def find_requirements(locustfiles: Iterable[str]) -> Requirements | None:
    for folder in [*(Path(path).absolute().parent for path in locustfiles), Path.cwd()]:
        if (folder / "requirements.txt").is_file():
            return Requirements(folder / "requirements.txt")
    return None


def requirements_for_workers(locustfiles: list[str]) -> Path | None:
    """Returns the file that workers must install, or None if Locust is enough."""
    requirements = find_requirements(locustfiles)
    if requirements is None:
        return None

    imports = Imports([Path(path) for path in locustfiles])
    if imports.need_only_locust() and not requirements.may_affect(imports):
        report_skipped(requirements, "on workers")
        return None
    return requirements.path


def report_skipped(requirements: Requirements, where: str) -> None:
    print(
        f"not installing {requirements.path} {where}, because the test does not seem to need it; "
        "to install it, add `locust` to that file",
        file=sys.stderr,
        flush=True,
    )


def is_installed(lines: Iterable[str]) -> bool:
    """Whether this interpreter has the packages that the lines of a requirements file name."""
    named = [line.split(" --hash")[0].rstrip(" \\") for line in lines if line[:1].isalnum()]
    try:
        return all(is_satisfied(line) for line in named)
    except (ImportError, ValueError, RecursionError):  # One is missing, or only an installer can tell.
        return False


def is_satisfied(line: str, extra: str = "") -> bool:
    from importlib.metadata import requires, version

    from packaging.requirements import Requirement

    wanted = Requirement(line)
    if wanted.marker and not wanted.marker.evaluate({"extra": extra}):
        return True
    if wanted.url or not wanted.specifier.contains(version(wanted.name), prereleases=True):
        return False
    return all(is_satisfied(other, name) for name in wanted.extras for other in requires(wanted.name) or [])


def read_text(path: Path) -> str:
    """Also reads UTF-16, in which PowerShell saves the output of `pip freeze`."""
    content = path.read_bytes()
    return content.decode("utf-16" if content.startswith((BOM_UTF16_LE, BOM_UTF16_BE)) else "utf-8-sig", "replace")


def read_requirements(path: Path, seen: set[Path]) -> Iterator[str]:
    if path.resolve() in seen:
        return
    seen.add(path.resolve())

    for commented in read_text(path).splitlines():
        line = re.sub(r"(^|\s)#.*", "", commented).strip()
        include = INCLUDE.match(line)
        if not include:
            yield line
        elif os.path.isfile(path.parent / include[1]):
            yield from read_requirements(path.parent / include[1], seen)
        else:
            # Only an installer can read a URL. As a line of its own, it never counts as installed.
            yield include[1]


def imported_names(tree: ast.AST) -> Iterator[tuple[int, list[str]]]:
    """Yields the number of leading dots and the parts of each imported name."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from ((0, alias.name.split(".")) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            package = node.module.split(".") if node.module else []
            yield from ((node.level, [*package, alias.name]) for alias in node.names)


def module_files(root: Path, parts: list[str]) -> Iterator[Path]:
    """Yields the files that an import runs. A bare folder does not count, because it hides no installed package."""
    folder = Path(os.path.abspath(root))
    for part in parts:
        # The part `*` matches all modules of a package, any of which `__all__` may name.
        yield from folder.glob(f"{part}.py")
        yield from folder.glob(f"{part}/__init__.py")
        folder /= part
