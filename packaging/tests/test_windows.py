import base64
import csv
import dataclasses
import hashlib
import importlib.metadata
import importlib.resources
import subprocess
import sys
import tempfile
import time
import tomllib
import unittest
import zipfile
from pathlib import Path
from unittest import mock

import windows

# pip carries small programs for Windows on every system.
LAUNCHERS = importlib.resources.files("pip._vendor.distlib")
PROGRAM = (LAUNCHERS / "t64.exe").read_bytes()
LICENSES = {"LICENSE": b"our terms", "THIRD-PARTY-NOTICES.txt": b"their terms"}
PROJECT = windows.read_project()


class ProgramTest(unittest.TestCase):
    def test_a_program_that_needs_only_windows_is_accepted(self) -> None:
        windows.check_program(PROGRAM)

        self.assertEqual(windows.imported_libraries(PROGRAM), ["KERNEL32.dll", "SHLWAPI.dll"])

    def test_a_program_that_needs_the_runtime_of_its_compiler_is_refused(self) -> None:
        start = PROGRAM.index(b"SHLWAPI.dll")
        for library in ["VCRUNTIME140.dll", "libwinpthread-1.dll"]:
            name = library.encode() + b"\0"
            program = PROGRAM[:start] + name + PROGRAM[start + len(name) :]

            with self.assertRaisesRegex(windows.BadInput, f"needs {library}"):
                windows.check_program(program)

    def test_other_files_are_refused(self) -> None:
        other_processors = [(LAUNCHERS / name).read_bytes() for name in ["t32.exe", "t64-arm.exe"]]

        for content in [b"", b"\x7fELF" + bytes(1000), PROGRAM[:1000], *other_processors]:
            with self.assertRaisesRegex(windows.BadInput, "not a program for Windows on x86-64"):
                windows.check_program(content)

    def test_the_build_has_all_features_and_a_static_runtime(self) -> None:
        with mock.patch("subprocess.run") as run:
            windows.compile_program(windows.MSVC)

        command = run.call_args.args[0]
        config = tomllib.loads(command[command.index("--config") + 1])
        self.assertEqual(command[command.index("--features") + 1], "full")
        self.assertIn("-Ctarget-feature=+crt-static", config["target"][windows.MSVC]["rustflags"])


class PackageTest(unittest.TestCase):
    def setUp(self) -> None:
        self.out = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write_archive(self) -> Path:
        return windows.write_archive(self.out, PROJECT, windows.MSVC, PROGRAM, LICENSES)

    def test_the_archive_has_one_folder_with_the_program_licenses_and_examples(self) -> None:
        archive = self.enterContext(zipfile.ZipFile(self.write_archive()))

        (folder,) = zipfile.Path(archive).iterdir()
        names = [path.name for path in folder.iterdir()]
        self.assertCountEqual(names, ["hyperscale.exe", "README.md", "examples", *LICENSES])
        self.assertEqual((folder / "hyperscale.exe").read_bytes(), PROGRAM)

    def test_the_archive_does_not_depend_on_the_time(self) -> None:
        first = self.write_archive().read_bytes()

        with mock.patch("time.time", return_value=time.time() + 3600):
            second = self.write_archive().read_bytes()

        self.assertEqual(first, second)

    def test_the_binstall_metadata_leads_to_the_program(self) -> None:
        manifest = tomllib.loads((windows.ROOT / "crates/cli/Cargo.toml").read_text())
        binstall = manifest["package"]["metadata"]["binstall"]
        binstall |= binstall["overrides"][windows.MSVC]
        values = {" repo ": "", " name ": "hyperscale", " bin ": "hyperscale", " binary-ext ": ".exe"}
        values |= {" version ": PROJECT.version, " target ": windows.MSVC}

        path = self.write_archive()

        self.assertEqual(binstall["pkg-fmt"], "zip")
        self.assertEqual(binstall["pkg-url"].format_map(values), f"/releases/download/v{PROJECT.version}/{path.name}")
        self.assertIn(binstall["bin-dir"].format_map(values), self.enterContext(zipfile.ZipFile(path)).namelist())

    def test_pip_installs_the_wheel_for_windows(self) -> None:
        windows.write_wheel(self.out, dataclasses.replace(PROJECT, version="1.2.3-beta.4"), PROGRAM, LICENSES)
        installed = self.out / "installed"
        pip = [sys.executable, "-m", "pip", "install", "--no-index", "--platform=win_amd64", "--no-deps"]
        pip += [f"--find-links={self.out}", f"--target={installed}", "hyperscale-load==1.2.3b4"]

        ended = subprocess.run(pip, capture_output=True, text=True)

        self.assertEqual(ended.returncode, 0, ended.stderr)
        self.assertEqual((installed / "bin/hyperscale.exe").read_bytes(), PROGRAM)
        (package,) = importlib.metadata.distributions(path=[str(installed)])
        self.assertEqual(package.metadata.get_all("License-File"), list(LICENSES))
        self.assertEqual(package.read_text("licenses/THIRD-PARTY-NOTICES.txt"), "their terms")

    def test_the_wheel_records_the_checksum_of_each_file(self) -> None:
        wheel = self.enterContext(zipfile.ZipFile(windows.write_wheel(self.out, PROJECT, PROGRAM, LICENSES)))

        rows = list(csv.reader(wheel.read(wheel.namelist()[-1]).decode().splitlines()))
        self.assertEqual([name for name, _, _ in rows], wheel.namelist())
        for name, checksum, size in rows[:-1]:
            algorithm, digest = checksum.split("=")
            self.assertEqual(base64.urlsafe_b64decode(digest + "="), hashlib.new(algorithm, wheel.read(name)).digest())
            self.assertEqual(int(size), wheel.getinfo(name).file_size)

    def test_a_version_that_python_cannot_spell_is_refused(self) -> None:
        with self.assertRaisesRegex(windows.BadInput, "1.2.3-nightly"):
            windows.python_version("1.2.3-nightly")
