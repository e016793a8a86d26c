import tarfile
import tempfile
import unittest
from pathlib import Path

from hyperscale_host.uploads import Uploads

KEY = "-----BEGIN PRIVATE KEY-----"


class UploadsTest(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = Path(folder.name)

    def write(self, name, text=""):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def select(self, *strings):
        return Uploads([self.root / "test/locustfile.py"], [], set(strings))

    def test_only_a_path_names_a_key(self):
        joined = self.write("test/certs/client.pem", KEY)
        labeled = self.write("test/login", KEY)

        uploads = self.select("certs", "client.pem", "login", "/login")

        self.assertEqual((set(uploads.sizes), uploads.withheld), ({joined}, {labeled}))

    def test_an_archive_with_a_key_stays_behind(self):
        broken = self.write("test/broken.zip")
        with tarfile.open(self.root / "test/certs.tgz", "w:gz") as archive:
            archive.add(self.write("ca.key", KEY))

        self.assertEqual(set(self.select().sizes), {broken})

    def test_a_joined_path_outside_the_folder_gets_a_warning(self):
        self.write("shared/users.csv")

        (warning,) = self.select("..", "shared", "users.csv").warnings()

        self.assertIn("shared/users.csv", warning)
