from __future__ import annotations

import unittest

from hyperscale_host.own_verdict import source_can_fail_test


class OwnVerdictTest(unittest.TestCase):
    def test_finds_the_ways_to_fail_a_test(self) -> None:
        for source in [
            "def task(user): user.environment.process_exit_code = 3",
            "def task(user): setattr(user.environment, 'process_exit_code', 3)",
            "def on_quit(environment): sys.exit(1)",
            "def on_quit(environment): assert environment.stats.num_requests",
        ]:
            with self.subTest(source):
                self.assertTrue(source_can_fail_test(source, {"on_quit"}))

    def test_ignores_code_that_cannot_change_a_pass(self) -> None:
        for source in [
            "def on_quit(environment): environment.process_exit_code = 0",
            "def on_quit(environment): print(environment.process_exit_code)",
            "# environment.process_exit_code = 1",
            "def task(user): assert user.token",
        ]:
            with self.subTest(source):
                self.assertFalse(source_can_fail_test(source, {"on_quit"}))
