import json
import tempfile
import unittest
from pathlib import Path

import image

NOTICES = "/usr/share/doc/python"


class PythonImageTest(unittest.TestCase):
    def setUp(self) -> None:
        self.prefix = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write(self, name: str, text: str) -> None:
        (self.prefix / name).parent.mkdir(parents=True, exist_ok=True)
        (self.prefix / name).write_text(text)

    def add_package(self, name: str, license_name: str, *files: str) -> None:
        record = {
            "name": name,
            "version": "1.0",
            "license": license_name,
            "files": files,
            "extracted_package_dir": str(self.prefix / "cache" / name),
        }
        self.write(f"conda-meta/{name}.json", json.dumps(record))

    def test_python_searches_the_time_zones_of_the_image(self) -> None:
        variables = dict(entry.split("=", 1) for entry in image.settings([], has_python=True)["Env"])

        self.assertIn(f"{variables['PYTHONTZPATH']}/Europe/Berlin", image.system_files())

    def test_a_package_comes_with_its_license_and_its_recipe(self) -> None:
        self.add_package("openssl", "Apache-2.0")
        self.write("cache/openssl/info/licenses/LICENSE.txt", "terms")
        self.write("cache/openssl/info/recipe/meta.yaml", "source")

        files = image.python_files(self.prefix)

        self.assertEqual(files[f"{NOTICES}/openssl/licenses/LICENSE.txt"].content, b"terms")
        self.assertEqual(files[f"{NOTICES}/openssl/recipe/meta.yaml"].content, b"source")
        self.assertIn(b"openssl 1.0: Apache-2.0", files[f"{NOTICES}/README"].content)

    def test_an_exception_to_the_gpl_comes_with_the_gpl(self) -> None:
        self.add_package("libgcc", "GPL-3.0-only WITH GCC-exception-3.1", "share/licenses/gcc/EXCEPTION")
        self.write("share/licenses/gcc/EXCEPTION", "exception")

        files = image.python_files(self.prefix)

        self.assertEqual(files[f"{NOTICES}/libgcc/licenses/gcc/EXCEPTION"].content, b"exception")
        self.assertIn(b"GNU GENERAL PUBLIC LICENSE", files[f"{NOTICES}/libgcc/licenses/GPL-3"].content)

    def test_a_package_without_a_license_text_prevents_the_image(self) -> None:
        self.add_package("readline", "GPL-3.0-only")

        with self.assertRaisesRegex(image.BadInput, "readline"):
            image.python_files(self.prefix)
