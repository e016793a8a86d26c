"""What a project with an old Locust is offered, and what is installed for it."""

import os
import unittest
from pathlib import Path
from unittest import mock

from hyperscale_host import install, upgrade
from hyperscale_host.dependencies import Requirements
from hyperscale_host.errors import Refusal
from test_environments import ProjectTest, write

SUPPORTED = upgrade.choices([])[0].text


class PinTest(ProjectTest):
    def old_pin(self, line: str) -> str | None:
        write("requirements.txt", f"faker==1.0\n{line}  # A comment.\n")
        return upgrade.old_pin(Requirements(Path("requirements.txt")))

    def test_lines_that_rule_out_every_supported_version_are_found(self) -> None:
        exact = ["locust==2.15.1", "Locust[otel] == 2.8", "locustio"]
        for line in [*exact, "locust~=2.20.0", "locust>=1,<2", "locust==1.*"]:
            self.assertEqual(self.old_pin(line), line)

    def test_other_lines_are_not(self) -> None:
        for line in ["locust", "locust>=1.0", "locust~=2.15", "locust==2.*", "locust<3", "locust-plugins==2.6"]:
            self.assertIsNone(self.old_pin(line), line)
        self.assertIsNone(self.old_pin("locust; python_version < '1.0'"))


class ChoiceTest(unittest.TestCase):
    def test_only_locust_changes_at_first_and_then_only_its_dependencies(self) -> None:
        lines = ["locust==2.8 \\", "--hash=sha256:1", "Faker==9.0", "Flask_Cors==3.0; os_name == 'posix'", "-i https://a"]

        strict, loose = upgrade.choices(upgrade.logical_lines(lines))

        self.assertEqual(strict.text.splitlines(), [*lines[2:], SUPPORTED])
        self.assertEqual(loose.text.splitlines(), [lines[2], "Flask_Cors; os_name == 'posix'", lines[4], SUPPORTED])


class ConsentTest(ProjectTest):
    def choose(self) -> str | None:
        """Returns what is installed. Like a real installer, this one refuses an old gevent."""

        def environment(lines: str, *_: object) -> str:
            if "gevent==" in lines:
                raise Refusal("no solution")
            return lines

        write("load/requirements.txt", "locust==2.8.6\nfaker==9.0\ngevent==21.1")
        with mock.patch.multiple(install, find_spec=lambda _: False, environment=environment):
            return install.python_for_client(["-f", "load/locustfile.py"], ".")

    def test_the_refusal_names_the_pin_and_the_option(self) -> None:
        with self.assertRaisesRegex(Refusal, f"requires locust==2.8.6.*{upgrade.VARIABLE}=true"):
            self.choose()

    def test_with_the_option_the_other_pins_stay(self) -> None:
        os.environ[upgrade.VARIABLE] = "true"

        self.assertEqual(self.choose(), f"faker==9.0\ngevent\n{SUPPORTED}")
        self.assertIn("dependencies: gevent", self.stderr.getvalue())
