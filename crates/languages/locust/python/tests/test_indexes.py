import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from hyperscale_host import indexes
from hyperscale_host.errors import Refusal


class IndexesTest(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, {"HOME": str(self.home)}, clear=True))
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.home)

    def write(self, name, text):
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())

    def test_pip_settings_override_each_other_as_in_pip(self):
        self.write(".pip/pip.conf", "[global]\nindex-url = http://old/\ntrusted-host = one\n")
        self.write(
            ".config/pip/pip.conf",
            "\ufeff[install]\r\nindex_url = http://a:100%25@new/\r\n"
            "[global]\r\nindex-url = http://general/\r\nextra-index-url =\r\n  http://b/\r\n  http://c/\r\n",
        )
        os.environ["PIP_TRUSTED_HOST"] = "two"

        variables = indexes.own_environment()

        self.assertEqual(variables["UV_INDEX_URL"], "http://a:100%25@new/")
        self.assertEqual(variables["UV_EXTRA_INDEX_URL"], "http://b/ http://c/")
        self.assertEqual(variables["UV_INSECURE_HOST"], "two")

    def test_the_indexes_of_uv_take_precedence(self):
        self.write(".pip/pip.conf", "[global]\nindex-url = http://pip/\n")
        self.write("pyproject.toml", "[tool.uv]\nnative-tls = true\n")
        self.assertIn("UV_INDEX_URL", indexes.own_environment())

        self.write("pyproject.toml", "[[tool.uv.index]]\nurl = 'http://uv/'\n")

        self.assertNotIn("UV_INDEX_URL", indexes.own_environment())

    def test_a_damaged_file_is_named_but_not_quoted(self):
        self.write(".pip/pip.conf", "index-url = http://ann:s3cret@pip/\n")

        with self.assertRaisesRegex(Refusal, "pip.conf") as raised:
            indexes.own_environment()

        self.assertNotIn("s3cret", str(raised.exception))

    def test_a_lock_loses_its_indexes_which_gain_the_credentials_of_netrc(self):
        self.write(".netrc", "machine private login ann password p@ss/word\n")
        lock = "--index-url https://pypi.org/simple\n--extra-index-url https://private:8443/simple\n\nsix==1.0\n"

        packages, found = indexes.take_from_lock(lock)

        self.assertEqual(packages, "six==1.0\n")
        self.assertEqual(found, indexes.Indexes(extra=["https://ann:p%40ss%2Fword@private:8443/simple"]))

    def test_credentials_are_hidden_and_restored(self):
        lock = "a @ https://ann:p@ss@host/a.whl\nb @ git+https://token@host/b@v1\nc @ https://${TOKEN}@host/c.whl\n"

        hidden, originals = indexes.hide_credentials(lock)

        self.assertEqual(hidden, lock.replace("ann:p@ss@", "").replace("token@", ""))
        self.assertEqual(indexes.restore_credentials(hidden, originals), lock)
