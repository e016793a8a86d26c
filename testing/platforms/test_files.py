"""Imports, reports, the history, and other files that the program writes."""

import csv
import json
from xml.etree import ElementTree

from .case import SAVE_SUMMARY, Case


class Files(Case):
    def import_and_run(self, source: str) -> None:
        (self.folder / "new tests").mkdir()
        test = self.program.spell(self.folder / "new tests" / "imported.yaml")
        self.hyperscale("import", source, "--out", test)
        self.hyperscale("run", test, "--smoke", *SAVE_SUMMARY)

    def test_imported_curl_commands_run_with_their_secret(self) -> None:
        commands = self.write(
            "from curl/commands.txt",
            f"""
            curl {self.target.url}/cart \\
              -H 'Authorization: Bearer not-a-real-token' \\
              --data item=1
            curl {self.target.url}/orders --data item=1
            """,
        )

        self.import_and_run(commands)

        self.assertNotIn("not-a-real-token", self.read("new tests/imported.yaml"))
        self.assertEqual(self.target.paths, ["/cart", "/orders"])
        self.assert_summary_matches_target()

    def test_an_imported_postman_collection_runs(self) -> None:
        collection = {
            "info": {"name": "shop", "schema": "https://schema.getpostman.com/json/collection/v2.1.0/collection.json"},
            "item": [{"name": "order: new?", "request": {"method": "POST", "url": f"{self.target.url}/orders"}}],
        }

        self.import_and_run(self.write("from postman/shop.json", json.dumps(collection, indent=2)))

        self.assertEqual(self.target.paths, ["/orders"])
        self.assert_summary_matches_target()

    def test_reports_replace_files_at_absolute_paths(self) -> None:
        names = {"html": "a.html", "markdown": "a.md", "junit": "a.xml", "steps": "steps.csv", "requests": "all.csv"}
        outputs = [f"--out={kind}={self.write(f'my reports/{name}', 'outdated')}" for kind, name in names.items()]

        self.hyperscale("run", self.write_test(), "--threshold", "failed < 1%", *outputs, *SAVE_SUMMARY)

        reports = {kind: self.read(f"my reports/{name}") for kind, name in names.items()}
        for kind in ("html", "markdown", "steps"):
            self.assertIn("place order", reports[kind], kind)
        self.assertIsNotNone(ElementTree.fromstring(reports["junit"]).find(".//testcase"))
        self.assertEqual([row["status"] for row in csv.DictReader(reports["requests"].splitlines())], ["200"] * 6)
        self.assert_summary_matches_target()

    def test_the_history_keeps_runs_in_the_default_folder(self) -> None:
        """On Windows, HOME is not set either."""
        del self.variables["XDG_STATE_HOME"]
        self.hyperscale("run", self.write_test(), "--out", "json=original.json")
        job = json.loads(self.read("original.json"))["job"]

        latest = self.query("history")[0]

        # This comes first, because `results` would look for an unknown job on the default gate.
        self.assertEqual((latest["job"], latest["requests"]), (job, 6))
        self.hyperscale("results", job, *SAVE_SUMMARY)
        self.assert_summary_matches_target()

    def test_a_new_ca_signs_the_certificate_of_a_node(self) -> None:
        authority = self.program.spell(self.folder / "my ca")
        node = ("--out", "my node", "--roles", "worker", "--datacenter", "eu")

        self.hyperscale("cert", "init", "--out", authority, "--cluster", "blue")
        self.hyperscale("cert", "node", "--ca", authority, "--cluster", "blue", *node)

        self.assertIn("BEGIN CERTIFICATE", self.read("my node/node.pem"))
