import io
import os
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

from hyperscale_host import install
from hyperscale_host.errors import Refusal
from hyperscale_host.install import with_includes

# It counts its starts, and fails with the output of pip without an index.
FAILING_INSTALLER = """#!/bin/sh
echo started >> "$0.log"
for retry in 2 1 0; do
  echo "WARNING: Retrying (Retry(total=$retry)) after connection broken by 'NewConnectionError('<Connection \
object at 0x7f$$>: [Errno 111] Connection refused')': /simple/locust/"
done
echo "ERROR: No matching distribution found for locust"
exit 1
"""


class InstallTest(unittest.TestCase):
    def test_an_included_file_is_part_of_the_key_of_an_environment(self):
        with tempfile.TemporaryDirectory() as folder:
            files = {"a.txt": b"-r b.txt\r\n-c gone.txt\n", "b.txt": b"six\n--requirement=a.txt\n"}
            for name, text in files.items():
                Path(folder, name).write_bytes(text)
            self.assertEqual(with_includes(Path(folder, "a.txt"), set()), b"".join(files.values()))


class FailedInstallTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "uv").write_text(FAILING_INSTALLER)
        (self.folder / "uv").chmod(0o755)
        self.enterContext(mock.patch.dict(os.environ, PATH=str(self.folder), XDG_CACHE_HOME=str(self.folder)))
        self.enterContext(mock.patch("sys.stderr", io.StringIO()))

    def failure(self) -> str:
        with self.assertRaises(Refusal) as raised:
            install.environment("locust", None, str(self.folder))
        return str(raised.exception)

    def installer_starts(self) -> int:
        return len((self.folder / "uv.log").read_text().splitlines())

    def test_a_worker_that_is_asked_again_repeats_the_cause_without_installing(self) -> None:
        first = self.failure()

        second = self.failure()

        self.assertEqual(self.installer_starts(), 1)
        self.assertEqual(second, first)

    def test_a_later_job_installs_again(self) -> None:
        self.failure()

        with mock.patch("time.time", return_value=time.time() + 60):
            self.failure()

        self.assertEqual(self.installer_starts(), 2)

    def test_another_worker_installs_again_and_reports_the_cause_in_the_same_words(self) -> None:
        first = self.failure()

        with mock.patch("os.getppid", return_value=os.getppid() + 1):
            second = self.failure()

        self.assertEqual(self.installer_starts(), 2)
        self.assertEqual(second, first)
        self.assertEqual(first.count("Connection refused"), 1)
