#!/usr/bin/env python3
"""Builds the ZIP archive and the Python wheel for Windows on x86-64, and prints their paths.

It needs Cargo and Python 3.11 or later, but no shell. With --binary, it runs on any system.
"""

import argparse
import base64
import hashlib
import os
import re
import stat
import struct
import subprocess
import sys
import tomllib
import zipfile
from dataclasses import dataclass
from pathlib import Path

import notices

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
MSVC = "x86_64-pc-windows-msvc"
MINGW = "x86_64-pc-windows-gnu"
PROGRAM = "hyperscale.exe"
WHEEL_TAG = "py3-none-win_amd64"
# Libraries of Visual C++, MinGW, and OpenSSL. Build machines have them, so no test there would miss them.
NOT_IN_WINDOWS = re.compile(r"vcruntime|msvc[pr]\d|ucrtbased|lib", re.IGNORECASE)

# The PE format. Offsets after the first one count from the start of the PE header.
HEADER_POINTER_OFFSET = 0x3C
X86_64_HEADER_START = b"PE\0\0\x64\x86"
SECTION_COUNT_OFFSET = 6
OPTIONAL_HEADER_SIZE_OFFSET = 20
OPTIONAL_HEADER_OFFSET = 24
IMPORT_TABLE_OFFSET = OPTIONAL_HEADER_OFFSET + 120
# A section's address in memory, its size in the file, and its offset in the file.
SECTION = struct.Struct("<12xIII16x")
# The address of a library's name, which is 0 in the last entry.
IMPORT = struct.Struct("<12xI4x")

Files = dict[str, bytes]


class BadInput(Exception):
    """The packages would not work for their users."""


@dataclass(frozen=True)
class Project:
    """What the manifests say about the packages of all systems."""

    wheel_name: str
    version: str
    description: str
    license: str


def read_project() -> Project:
    workspace = tomllib.loads(notices.read(ROOT / "Cargo.toml"))["workspace"]["package"]
    crate = tomllib.loads(notices.read(ROOT / "crates/cli/Cargo.toml"))["package"]
    wheel = tomllib.loads(notices.read(ROOT / "packaging/pyproject.toml"))["project"]
    return Project(wheel["name"], workspace["version"], crate["description"], workspace["license"])


def compile_program(target: str) -> Path:
    command = "cargo build --profile dist --locked --features full --package hyperscale".split()
    command += ["--target", target, "--target-dir", str(BUILD)]
    # With a static C runtime, users need no Visual C++ Redistributable.
    command += ["--config", f"target.{target}.rustflags=['-Ctarget-feature=+crt-static']"]
    subprocess.run(command, cwd=ROOT, env={**os.environ, "OPENSSL_NO_VENDOR": "0"}, check=True)
    return BUILD / target / "dist" / PROGRAM


def file_offset(program: bytes, header: int, address: int) -> int:
    """Translates an address in the loaded program."""
    (section_count,) = struct.unpack_from("<H", program, header + SECTION_COUNT_OFFSET)
    (optional_header_size,) = struct.unpack_from("<H", program, header + OPTIONAL_HEADER_SIZE_OFFSET)
    sections = header + OPTIONAL_HEADER_OFFSET + optional_header_size

    for index in range(section_count):
        start, size, offset = SECTION.unpack_from(program, sections + index * SECTION.size)
        if start <= address < start + size:
            return int(offset + address - start)
    raise ValueError(f"no section contains the address {address:#x}")


def imported_libraries(program: bytes) -> list[str]:
    (header,) = struct.unpack_from("<I", program, HEADER_POINTER_OFFSET)
    if not program.startswith(b"MZ") or not program.startswith(X86_64_HEADER_START, header):
        raise ValueError("it has another header")

    (table_address,) = struct.unpack_from("<I", program, header + IMPORT_TABLE_OFFSET)
    entry = file_offset(program, header, table_address)
    libraries = []
    while name_address := IMPORT.unpack_from(program, entry)[0]:
        name = file_offset(program, header, name_address)
        libraries.append(program[name : program.index(b"\0", name)].decode())
        entry += IMPORT.size
    return libraries


def check_program(program: bytes) -> None:
    try:
        libraries = imported_libraries(program)
    except (ValueError, struct.error) as error:
        raise BadInput(f"the binary is not a program for Windows on x86-64: {error}") from error

    missing = [library for library in libraries if NOT_IN_WINDOWS.match(library)]
    if missing:
        raise BadInput(
            f"the binary needs {', '.join(missing)}, which Windows does not include. "
            "Link it statically; if RUSTFLAGS is set, add -Ctarget-feature=+crt-static to it"
        )


def write_zip(path: Path, files: Files) -> Path:
    """Entries have a fixed date, so the same files give the same bytes."""
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.create_system = 3  # Unix modes, with which WSL can start the program too.
            entry.external_attr = (stat.S_IFREG | (0o755 if name.endswith(PROGRAM) else 0o644)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return path


def write_archive(out: Path, project: Project, target: str, program: bytes, licenses: Files) -> Path:
    files = {PROGRAM: program, **licenses}
    for path in [ROOT / "README.md", *(ROOT / "examples").rglob("*")]:
        if path.is_file():
            files[path.relative_to(ROOT).as_posix()] = path.read_bytes()

    folder = f"hyperscale-{project.version}-{target}"
    return write_zip(out / f"{folder}.zip", {f"{folder}/{name}": files[name] for name in sorted(files)})


def python_version(version: str) -> str:
    """Spells a version as Python does, because a hyphen would split the name of the wheel."""
    found = re.fullmatch(r"(\d+\.\d+\.\d+)(?:-(alpha|beta|rc)\.?(\d+))?", version)
    if not found:
        raise BadInput(f"a wheel cannot have the version {version}; use one like 1.2.3 or 1.2.3-rc.1")

    release, phase, number = found.groups(default="")
    return release + {"alpha": "a", "beta": "b"}.get(phase, phase) + number


def encode_lines(*lines: str) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{name},sha256={digest},{len(content)}"


def write_wheel(out: Path, project: Project, program: bytes, licenses: Files) -> Path:
    """Maturin makes the wheels of the other systems, but cannot pack an existing binary."""
    version = python_version(project.version)
    stem = f"{project.wheel_name.replace('-', '_')}-{version}"
    info = f"{stem}.dist-info"

    files = {f"{stem}.data/scripts/{PROGRAM}": program}
    files |= {f"{info}/licenses/{name}": text for name, text in licenses.items()}
    files[f"{info}/METADATA"] = encode_lines(
        "Metadata-Version: 2.4",
        f"Name: {project.wheel_name}",
        f"Version: {version}",
        f"Summary: {project.description}",
        f"License-Expression: {project.license}",
        *(f"License-File: {name}" for name in licenses),
    )
    files[f"{info}/WHEEL"] = encode_lines(
        "Wheel-Version: 1.0", "Generator: hyperscale", "Root-Is-Purelib: false", f"Tag: {WHEEL_TAG}"
    )

    record = [record_line(name, content) for name, content in files.items()]
    files[f"{info}/RECORD"] = encode_lines(*record, f"{info}/RECORD,,")
    return write_zip(out / f"{stem}-{WHEEL_TAG}.whl", files)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, help=f"a {PROGRAM} to pack, instead of compiling one")
    parser.add_argument("--target", choices=[MSVC, MINGW], default=MSVC, help="default: %(default)s")
    parser.add_argument("--out", type=Path, default=BUILD / "packages", help="default: %(default)s")
    arguments = parser.parse_args()

    project = read_project()
    program = (arguments.binary or compile_program(arguments.target)).read_bytes()
    check_program(program)
    licenses = {
        "LICENSE": (ROOT / "LICENSE").read_bytes(),
        "THIRD-PARTY-NOTICES.txt": notices.document(arguments.target).encode(),
    }

    arguments.out.mkdir(parents=True, exist_ok=True)
    print(write_wheel(arguments.out, project, program, licenses))
    print(write_archive(arguments.out, project, arguments.target, program, licenses))


if __name__ == "__main__":
    try:
        main()
    except (BadInput, notices.MissingNotice, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
