import tempfile
import unittest
from pathlib import Path

from hyperscale_host.install import with_includes


class InstallTest(unittest.TestCase):
    def test_an_included_file_is_part_of_the_key_of_an_environment(self):
        with tempfile.TemporaryDirectory() as folder:
            files = {"a.txt": b"-r b.txt\r\n-c gone.txt\n", "b.txt": b"six\n--requirement=a.txt\n"}
            for name, text in files.items():
                Path(folder, name).write_bytes(text)
            self.assertEqual(with_includes(Path(folder, "a.txt"), set()), b"".join(files.values()))
