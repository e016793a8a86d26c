"""The guard kills its process group, so each test runs it in a process with a group of its own."""

import signal
import subprocess
import sys
import tempfile
import textwrap
import unittest
from pathlib import Path

PREAMBLE = """
import os, socket, sys, time
from hyperscale_host import guard

directory = sys.argv[1]
guard_socket, parents_guard_socket = socket.socketpair()
dialog, parents_dialog = socket.socketpair()
guard.start(guard_socket.detach(), directory)
"""


class GuardTest(unittest.TestCase):
    def setUp(self):
        root = tempfile.TemporaryDirectory()
        self.addCleanup(root.cleanup)
        self.directory = Path(root.name, "process")
        self.directory.mkdir()

    def run_guarded(self, code):
        command = [sys.executable, "-B", "-c", PREAMBLE + textwrap.dedent(code), self.directory]
        return subprocess.run(command, start_new_session=True, timeout=30, check=False).returncode

    def test_a_file_that_is_written_during_the_cleanup_is_removed_too(self):
        status = self.run_guarded("""
            remove_empty_directory = os.rmdir

            def write_report_first(path, **options):
                os.rmdir = remove_empty_directory
                open(os.path.join(directory, "report.json"), "w").close()
                remove_empty_directory(path, **options)

            os.rmdir = write_report_first
            parents_guard_socket.close()
            time.sleep(60)
        """)

        self.assertEqual(status, -signal.SIGKILL)
        self.assertFalse(self.directory.exists())

    def test_an_exit_waits_for_the_last_socket_of_a_killed_parent(self):
        status = self.run_guarded("""
            last_socket = parents_guard_socket.detach()
            guard.sleep = lambda seconds: os.close(last_socket)
            guard.PARENT_EXIT_MAX_S = 60

            parents_dialog.close()
            guard.expect_parent_exit_if_closed(dialog)
        """)

        self.assertEqual(status, -signal.SIGKILL)
        self.assertFalse(self.directory.exists())

    def test_a_normal_exit_does_not_wait_and_leaves_the_files_to_the_parent(self):
        status = self.run_guarded("""
            parents_guard_socket.detach()
            guard.PARENT_EXIT_MAX_S = 60

            parents_dialog.shutdown(socket.SHUT_WR)
            guard.expect_parent_exit_if_closed(dialog)
        """)

        self.assertEqual(status, 0)
        self.assertTrue(self.directory.exists())
