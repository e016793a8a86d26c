"""The choice of an environment, among real virtual environments with empty stand-ins for packages."""

import contextlib
import io
import os
import tempfile
import unittest
import venv
from pathlib import Path
from unittest import mock

from hyperscale_host import install
from hyperscale_host.dependencies import requirements_for_workers
from hyperscale_host.environments import guess_locustfiles

NEW_ENVIRONMENT = "a new environment"
OTHER_ID = 54321


def write(name: str, text: str = "") -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def create_venv(folder: str, **versions: str) -> str:
    venv.create(folder, symlinks=True)
    packages = next(Path(folder).glob("lib/*/site-packages"))
    for name, version in {"locust": "2.40.0", **versions}.items():
        write(f"{packages}/{name}.py")
        write(f"{packages}/{name}-{version}.dist-info/METADATA", f"Name: {name}\nVersion: {version}\n")
    return os.path.abspath(f"{folder}/bin/python")


def install_tool(**versions: str) -> str:
    python = create_venv("tool", **versions)
    write("bin/locust", f"#!{python}\n")
    os.chmod("bin/locust", 0o755)
    return python


def choose(has_locust: bool = False) -> object:
    with mock.patch.multiple(install, find_spec=lambda _: has_locust, environment=lambda *_: NEW_ENVIRONMENT):
        return install.python_for_client(["-f", "load/locustfile.py"], ".")


class ProjectTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(contextlib.chdir(folder))
        self.enterContext(mock.patch.dict(os.environ, {"PATH": f"{folder}/bin", "HOME": folder}, clear=True))
        self.stderr = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.addCleanup(os.umask, os.umask(0o022))
        write(".git")
        write("load/locustfile.py", "import json, locust")


class ChoiceTest(ProjectTest):
    def test_the_venv_above_the_locustfile_comes_before_the_command(self) -> None:
        project = create_venv(".venv")
        install_tool()

        self.assertEqual(choose(), project)

    def test_a_link_to_hyperscale_does_not_hide_the_command(self) -> None:
        tool = install_tool()
        write("links/locust", "\x7fELF")
        os.chmod("links/locust", 0o755)
        os.environ["PATH"] = f"{os.path.abspath('links')}:{os.environ['PATH']}"

        self.assertEqual(choose(), tool)

    def test_a_venv_outside_the_repository_is_not_used(self) -> None:
        create_venv(".venv")
        write("inner/.git")
        os.chdir("inner")

        self.assertEqual(choose(), NEW_ENVIRONMENT)

    def test_a_venv_with_an_unsupported_locust_is_passed_over(self) -> None:
        create_venv(".venv", locust="2.15.1")
        tool = install_tool()

        self.assertEqual(choose(), tool)

    def test_a_venv_that_lacks_more_imports_than_the_command_is_passed_over(self) -> None:
        write("load/locustfile.py", "import shop_client, optional_speedups")
        create_venv(".venv")
        tool = install_tool(shop_client="1")

        self.assertEqual(choose(), tool)

    def test_a_system_wide_locust_gives_way_only_if_it_lacks_an_import(self) -> None:
        project = create_venv(".venv", shop_client="1")

        for module, prefix, expected in [
            ("json", "/usr", None),
            ("shop_client", "/usr", project),
            ("shop_client", "/active", None),
        ]:
            write("load/locustfile.py", f"import {module}")
            with mock.patch.multiple("sys", prefix=prefix, base_prefix="/usr"):
                self.assertEqual(choose(has_locust=True), expected)

    def test_the_command_comes_before_unrelated_requirements(self) -> None:
        write("requirements.txt", "django==5.0")
        tool = install_tool()

        self.assertEqual(choose(), tool)
        self.assertIn("not installing", self.stderr.getvalue())

    def test_requirements_are_installed_for_a_missing_import_or_another_locust(self) -> None:
        install_tool()

        for code, line in [("import yaml", "PyYAML"), ("import shop", "-e ."), ("", "locust==2.33.0")]:
            write("load/locustfile.py", code)
            write("requirements.txt", line)
            self.assertEqual(choose(), NEW_ENVIRONMENT, line)


class TrustTest(ProjectTest):
    def setUp(self) -> None:
        super().setUp()
        self.python = create_venv(".venv")
        self.paths = [*map(Path, [".", ".venv", ".venv/bin", ".venv/pyvenv.cfg"]), *Path().glob(".venv/lib/*/*")]

    def assert_is_never_started(self) -> None:
        with mock.patch.object(install, "probe") as probe:
            self.assertEqual(choose(), NEW_ENVIRONMENT)
        probe.assert_not_called()
        self.assertIn("another user can change", self.stderr.getvalue())

    def test_a_venv_that_anyone_can_change_is_never_started(self) -> None:
        for path in self.paths:
            path.chmod(0o757)
            self.assert_is_never_started()
            path.chmod(0o755)

    def test_an_own_venv_in_a_sticky_folder_is_used(self) -> None:
        os.chmod(".", 0o1777)

        self.assertEqual(choose(), self.python)

    @unittest.skipUnless(os.geteuid() == 0, "only root can give files away")
    def test_a_venv_of_another_user_is_never_started(self) -> None:
        for path in [*self.paths, self.python]:
            os.lchown(path, OTHER_ID, -1)
            self.assert_is_never_started()
            os.lchown(path, 0, -1)

    @unittest.skipUnless(os.geteuid() == 0, "only root can give files away")
    def test_only_the_private_group_of_the_user_may_write(self) -> None:
        os.chmod(".venv", 0o775)
        self.assertEqual(choose(), self.python)

        os.chown(".venv", -1, OTHER_ID)
        self.assert_is_never_started()

    def test_the_target_of_a_link_is_checked_too(self) -> None:
        os.renames(".venv", "shared/venv")
        os.symlink("shared/venv", ".venv")
        os.chmod("shared", 0o777)

        self.assert_is_never_started()


class WorkerRequirementsTest(ProjectTest):
    def is_sent(self, code: str, requirements: str = "django") -> bool:
        write("load/locustfile.py", code)
        write("requirements.txt", requirements)
        return requirements_for_workers(["load/locustfile.py"]) is not None

    def test_unrelated_requirements_stay_behind(self) -> None:
        write("load/names.py", "import csv, gevent, locustfile")

        self.assertFalse(self.is_sent("import names, locust.contrib.fasthttp", "django  # not for locust\nflask"))

    def test_imports_in_functions_and_in_own_modules_count(self) -> None:
        write("common/auth/__init__.py", "from ..tokens import sign")
        write("common/tokens.py", "def sign():\n    import jwt")

        self.assertTrue(self.is_sent("from common import auth"))

    def test_a_folder_without_code_does_not_hide_a_package(self) -> None:
        write("redis/redis.conf")

        self.assertTrue(self.is_sent("import redis"))

    def test_code_with_unknown_imports_gets_the_requirements(self) -> None:
        for code in ["__import__(name)", "import importlib", "from locust.contrib import postgres", "new syntax"]:
            self.assertTrue(self.is_sent(code), code)

    def test_versions_and_extensions_of_what_the_test_uses_count(self) -> None:
        Path("more.txt").write_text("Locust==2.40\n-r requirements.txt", "utf-16")

        for line in ["Requests==2.32.0", "PySocks", "tzdata", "locust-plugins", "-r more.txt"]:
            self.assertTrue(self.is_sent("import requests, zoneinfo", line), line)


class LocustfilesTest(ProjectTest):
    def test_flags_and_configuration_files_name_the_files(self) -> None:
        write("pyproject.toml", '[tool.locust]\nlocustfile = "toml.py"')
        write("other.conf", "locustfile = conf.py # a comment")

        for line, expected in {
            "-f a.py,b": ["a.py", "b.py"],
            "-fa.py": ["a.py"],
            "--locustfile=load": ["load/locustfile.py"],
            "--config other.conf --config-users users.json": ["conf.py"],
            "--headless": ["toml.py"],
        }.items():
            self.assertEqual([os.path.relpath(path) for path in guess_locustfiles(line.split())], expected)
