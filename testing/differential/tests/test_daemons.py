import signal
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

from ..daemons import Program, Server


class StuckServer(Server):
    crash = signal.SIGTERM
    shutdown_seconds = 0.1

    def launch(self):
        self.programs = [Program(self.directory, "sh", "-c", "trap '' TERM; touch ready; exec sleep 300")]

    def is_ready(self):
        return (self.directory / "ready").exists()


class ShutdownTest(unittest.TestCase):
    def test_a_server_that_hangs_in_its_shutdown_is_killed(self):
        with tempfile.TemporaryDirectory() as directory:
            server = StuckServer(SimpleNamespace(directory=Path(directory)))

            server.stop()

        self.assertEqual(server.programs[0].process.returncode, -signal.SIGKILL)
