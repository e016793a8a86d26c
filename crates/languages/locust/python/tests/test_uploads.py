import hashlib
import tarfile
import tempfile
import unittest
from pathlib import Path
from unittest import mock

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

    def test_the_tokens_of_a_client_stay_behind(self) -> None:
        token = "0123456789abcdef"
        self.write("test/token.txt", token)
        self.write("test/client.toml", "api_token = 'other'")
        self.write("test/submit.sh", "hyperscale jobs --api-token other")
        data = self.write("test/tokens.csv", "of-the-target")

        with mock.patch.dict("os.environ", HYPERSCALE_TOKEN_SHA256=hashlib.sha256(token.encode()).hexdigest()):
            uploads = self.select()

        self.assertEqual(set(uploads.sizes), {data})

    def test_join_tokens_and_the_ca_of_a_first_node_stay_behind(self) -> None:
        self.write("test/nohup.out", f"hyperscale worker --join-token hsj1_0123abcd_{'c' * 64}_{'5' * 32}")
        for name in ("ca.key", "gossip.key", "tokens/0123abcd.json"):
            self.write(f"test/data/ca/{name}")
        data = self.write("test/users.csv")

        self.assertEqual(set(self.select().sizes), {data})

    def test_the_data_of_a_node_in_the_same_folder_stays_behind(self) -> None:
        for name in ("gate.redb", "gate-blobs/0a1b", "history.db", "history.db-wal"):
            self.write(f"test/{name}")
        self.write("test/runs.jsonl", '{"hyperscale_backup":1}')
        data = self.write("test/users.csv")

        self.assertEqual(set(self.select().sizes), {data})

    def test_a_joined_path_outside_the_folder_gets_a_warning(self):
        self.write("shared/users.csv")

        (warning,) = self.select("..", "shared", "users.csv").warnings()

        self.assertIn("shared/users.csv", warning)
