"""Tests that run on the user's own machine."""

import json
import re

from .case import CANCELLED, NO_RESPONSE, SAVE_SUMMARY, SCRIPT_COUNTS, THRESHOLD_FAILED, USERS, USERS_CSV, Case
from .target import CERTIFICATE, Target


class Running(Case):
    def test_the_demo_passes_and_leaves_a_report(self) -> None:
        demo = self.hyperscale("demo", "--duration", "2s", *SAVE_SUMMARY)

        totals = self.summary()["totals"]
        self.assertIn("PASSED", demo.stdout)
        self.assertEqual(totals["requests"], 4 * totals["iterations"])
        self.assertIn(f"the target counted {totals['requests']} requests", demo.output)
        self.assertIn("customer/log in", self.read("hyperscale-demo.html"))

    def test_a_script_finds_its_modules_and_data_in_paths_with_spaces(self) -> None:
        script = self.write_script()

        self.hyperscale("run", script, *SAVE_SUMMARY)

        self.assertEqual(self.target.counts(), SCRIPT_COUNTS)
        self.assert_summary_matches_target()

    def test_a_script_at_a_relative_path_opens_an_absolute_path(self) -> None:
        self.write_script(csv_path=self.write("other data/users.csv", USERS_CSV))
        separator = "\\" if self.program.is_for_windows else "/"
        script = separator.join([".", "my café", "load tests", "script.js"])

        self.hyperscale("k6", "run", "--summary-export", "k6.json", script)

        self.assertEqual(self.target.counts(), SCRIPT_COUNTS)
        self.assertEqual(json.loads(self.read("k6.json"))["metrics"]["http_reqs"]["count"], len(self.target.paths))

    def test_endless_recursion_in_a_script_is_an_exception(self) -> None:
        script = self.write(
            "recursion.js",
            f"""
            import http from 'k6/http';

            const descend = () => 1 + descend();
            function overflow() {{
              try {{ descend(); }} catch (error) {{ return error.name; }}
            }}
            const inInitCode = overflow();

            export default function () {{
              http.post(['{self.target.url}', inInitCode, overflow()].join('/'), '');
            }}
            """,
        )

        self.hyperscale("k6", "run", script)

        self.assertEqual(self.target.paths, ["/RangeError/RangeError"])

    def test_an_arrival_rate_sends_each_planned_iteration_with_its_row(self) -> None:
        self.write("load tests/test data/users.csv", USERS_CSV)
        test = self.write(
            "load tests/rate.yaml",
            """
            target: TARGET
            data:
              users:
                csv: test data/users.csv
            workflows:
              visits:
                load:
                  rate: 10/s
                  duration: 3s
                  max_vus: 30
                steps:
                  - post: /users/${users.name}
                    check: json("$.path") == "/users/" + users.name
            thresholds:
              - checks > 99%
            """.replace("TARGET", self.target.url),
        )

        self.hyperscale("run", test, "--cores", "1", *SAVE_SUMMARY)

        self.assertEqual(self.target.counts(), {f"/users/{name}": 10 for name in USERS})
        self.assert_summary_matches_target()

    def test_https_works_only_with_a_trusted_certificate(self) -> None:
        self.target = Target("https")
        self.addCleanup(self.target.close)
        test = self.write_test()
        self.write("my ca.pem", CERTIFICATE.read_text("ascii"))
        trusting_test = self.write("trusting.yaml", self.read("test.yaml") + "defaults:\n  tls:\n    ca: my ca.pem\n")

        untrusted = self.hyperscale("run", test, code=NO_RESPONSE)
        self.hyperscale("run", trusting_test, *SAVE_SUMMARY)

        self.assertIn("certificate", untrusted.output)
        self.assertEqual(self.target.counts(), {"/orders": 6})
        self.assert_summary_matches_target()

    def test_a_refused_connection_is_named_and_counted(self) -> None:
        test = self.write_test("iterations: 1")
        self.target.close()

        checked = self.hyperscale("run", test, code=NO_RESPONSE)
        self.hyperscale("run", test, "--force", *SAVE_SUMMARY, code=THRESHOLD_FAILED)

        [error] = self.summary()["errors"]
        self.assertIn("refused", checked.output)
        self.assertIn("refused", error["cause"])
        self.assertEqual((error["outcome"], error["count"]), ("connect", 2))

    def test_ctrl_c_stops_a_test_and_leaves_a_report(self) -> None:
        run = self.start("run", self.write_test("duration: 5m"), "--out", "html=report.html", *SAVE_SUMMARY)
        self.await_load(run)

        run.press_ctrl_c()

        run.expect_exit(CANCELLED)
        self.assertEqual(self.summary()["status"], "cancelled")
        self.assertIn("place order", self.read("report.html"))
        self.assert_summary_matches_target()

    def test_the_practice_target_serves_until_ctrl_c(self) -> None:
        server = self.start("target", "--listen", "127.0.0.1:0")
        port = server.until("it listens", lambda: re.search(r"127\.0\.0\.1:(\d+)\D", server.output))[1]

        self.hyperscale("ping", f"http://127.0.0.1:{port}/")
        server.press_ctrl_c()

        server.expect_exit(0)
