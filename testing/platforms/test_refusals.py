"""What Windows lacks is refused by name, before any load. All addresses are the test's own, in case it is not."""

from .case import INVALID, Case

LOCUST_USAGE_ERROR = 2


class Refusals(Case):
    def setUp(self) -> None:
        if not self.program.is_for_windows:
            self.skipTest("only Windows lacks these features")
        super().setUp()

    def assert_refused(self, feature: str, *arguments: str, code: int = INVALID) -> None:
        output = " ".join(self.hyperscale(*arguments, code=code).output.split())
        self.assertIn(f"Hyperscale for Windows does not support {feature}", output)
        self.assertIn("WSL", output)
        self.assertEqual(self.target.paths, [])

    def write_test_that_ends_with(self, step: str) -> str:
        self.write_test()
        return self.write("test.yaml", self.read("test.yaml") + f"      - {step}\n")

    def test_locustfiles_are_refused(self) -> None:
        locustfile = self.write("locustfile.py", "from locust import HttpUser\n")
        host = ("--host", self.target.url)

        self.assert_refused("locustfiles", "run", locustfile, *host)
        self.assert_refused("locustfiles", "locust", "-f", locustfile, "--headless", *host, code=LOCUST_USAGE_ERROR)

    def test_the_playground_is_refused(self) -> None:
        self.assert_refused("the playground", "playground", "--dir", "playground")

    def test_nodes_are_refused(self) -> None:
        feature = "running the nodes of a cluster"
        settings = ("--listen", "127.0.0.1:0", "--api", "127.0.0.1:0", "--data-dir", "data")

        self.assert_refused(feature, "serve", *settings)
        self.assert_refused(feature, "gate", *settings)
        self.assert_refused(feature, "worker", "--join", self.target.address, "--certs", "certificates")

    def test_temporary_workers_are_refused(self) -> None:
        test = self.write_test()
        self.variables["KUBECONFIG"] = self.write("kubeconfig", "")

        self.assert_refused("`--on ssh`", "run", test, "--on", "ssh", "--hosts", self.target.address)
        self.assert_refused("`--on kubernetes`", "run", test, "--on", "kubernetes", "--dry-run")

    def test_browser_tests_are_valid_but_refused(self) -> None:
        test = self.write_test_that_ends_with("browser: { open: / }")
        self.variables["NPM_CONFIG_REGISTRY"] = self.target.url

        self.hyperscale("validate", test)
        self.assert_refused("browser tests", "run", test)
        self.assert_refused("browser tests", "browser", "setup")

    def test_plugins_are_valid_but_refused(self) -> None:
        self.write("echo.py", "#!/usr/bin/env python3\n")
        test = self.write_test_that_ends_with("plugin: { run: echo.py, call: { say: hello } }")

        self.hyperscale("validate", test)
        self.assert_refused("plug-ins", "run", test)
