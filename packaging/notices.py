#!/usr/bin/env python3
"""Prints the license notices of all third-party code in a packaged binary.

Usage: packaging/notices.py [RUST_TARGET]
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import TypedDict

ROOT = Path(__file__).resolve().parent.parent
NOTICE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)", re.IGNORECASE)
# Directories of crates whose code is not compiled into the binary.
UNUSED = {"benches", "examples", "sqlcipher", "tests", "wasi-libc"}
# For crates that name a license but do not ship its text, in order of preference.
STANDARD_TEXTS = {
    "Apache-2.0": ROOT / "LICENSE",
    "MIT": ROOT / "packaging/mit-license.txt",
    "MPL-2.0": ROOT / "packaging/mpl-license.txt",
}


class Package(TypedDict):
    """The fields of `cargo metadata` that are used here."""

    name: str
    version: str
    authors: list[str]
    license: str | None
    license_file: str | None
    manifest_path: str
    repository: str | None
    source: str | None


class MissingNotice(Exception):
    """Code in the binary has no known license text."""


def cargo(*arguments: str) -> str:
    command = ["cargo", *arguments, "--locked", "--features", "hyperscale/full"]
    return subprocess.run(
        command, cwd=ROOT, check=True, stdout=subprocess.PIPE, encoding="utf-8"
    ).stdout


def linked_packages(target: str) -> list[Package]:
    """Third-party crates in the binary. `cargo metadata` alone would add those of tests."""
    selection = ["--package=hyperscale", "--edges=normal,no-proc-macro", f"--target={target}"]
    tree = cargo("tree", *selection, "--prefix=none", "--color=never")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    metadata = cargo("metadata", "--format-version=1", f"--filter-platform={target}")
    packages: list[Package] = json.loads(metadata)["packages"]
    # This crate is only a build dependency, but the C code that it compiles is linked.
    linked |= {(it["name"], f"v{it['version']}") for it in packages if it["name"] == "openssl-src"}
    return [it for it in packages if it["source"] and (it["name"], f"v{it['version']}") in linked]


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")


def sqlite_notice(directory: Path) -> str:
    """SQLite is in the public domain, and says so at the top of its header."""
    found = re.search(r"(?s)The author disclaims.*?you give\.", read(directory / "sqlite3.h"))
    if not found:
        raise MissingNotice(f"{directory}/sqlite3.h no longer begins with its notice")
    return re.sub(r"(?m)^\*\* ?", "", found.group())


def notice_files(package: Package) -> dict[Path, str]:
    """The notices in a crate by their paths, also those of C code that it bundles."""
    root = Path(package["manifest_path"]).parent
    found = (path for path in root.rglob("*") if NOTICE_FILE.match(path.name) and path.is_file())
    paths = {path.relative_to(root) for path in found if path.suffix != ".rs"}
    paths = {path for path in paths if UNUSED.isdisjoint(path.parts)}
    if package["name"] == "openssl-src":
        # The deeper files belong to tools that build OpenSSL.
        paths = {path for path in paths if path.parent in (Path(), Path("openssl"))}
    if package["license_file"]:
        paths.add(Path(package["license_file"]))
    return {path: read(root / path) for path in paths}


def top_level(files: dict[Path, str]) -> dict[Path, str]:
    return {path: text for path, text in files.items() if len(path.parts) == 1}


def notices(package: Package, everything: list[Package]) -> Iterator[tuple[str, str]]:
    """Pairs of a part of the binary and a notice for it."""
    title = f"{package['name']} {package['version']} ({package['license'] or 'own license'})"
    files = notice_files(package)
    # Often only one crate of a repository ships the license file.
    origin = package["repository"], package["license"]
    for other in everything:
        if all(origin) and (other["repository"], other["license"]) == origin:
            files |= top_level(files) or top_level(notice_files(other))
    for path, text in files.items():
        yield f"{title}: {path.as_posix()}", text
    if not top_level(files):
        yield standard_notice(package, title)
    if package["name"] == "libsqlite3-sys":
        sources = Path(package["manifest_path"]).with_name("sqlite3")
        yield f"SQLite (public domain), in {package['name']}", sqlite_notice(sources)


def standard_notice(package: Package, title: str) -> tuple[str, str]:
    choices = re.split(r" OR |/", package["license"] or "")
    name = next((name for name in STANDARD_TEXTS if name in choices), None)
    if name is None:
        raise MissingNotice(f"{title} has no license file; add its text to STANDARD_TEXTS")
    holders = ", ".join(package["authors"]) or f"the authors of {package['name']}"
    return f"{title}: copyright {holders}", read(STANDARD_TEXTS[name])


def document(target: str) -> str:
    packages = linked_packages(target)
    found = [notice for package in packages for notice in notices(package, packages)]
    rust = "Rust standard library (MIT OR Apache-2.0): copyright The Rust Project Developers"
    found.append((rust, read(STANDARD_TEXTS["Apache-2.0"])))
    parts_by_text: dict[str, list[str]] = defaultdict(list)
    for part, text in sorted(found):
        parts_by_text[text.strip("\n")].append(part)
    sections = ["Hyperscale contains the following third-party software, under these licenses.\n"]
    sections.append("The source of each crate is published unchanged under its name and version.\n")
    for text, parts in parts_by_text.items():
        sections.append("\n".join(["=" * 80, *parts, "-" * 80, text, ""]))
    return "\n".join(sections)


def host() -> str:
    return subprocess.check_output(["rustc", "--print=host-tuple"], cwd=ROOT, text=True).strip()


if __name__ == "__main__":
    try:
        sys.stdout.buffer.write(document(sys.argv[1] if sys.argv[1:] else host()).encode())
    except (MissingNotice, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: cannot collect the notices: {error}")
