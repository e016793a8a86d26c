"""Starts, restarts, and stops the programs of a real server."""

import contextlib
import ctypes
import os
import pwd
import signal
import socket
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from random import Random

from .processes import output_of, until
from .reports import Runner


def free_port() -> int:
    """One below those that the kernel hands out, so that no connection takes it during a restart."""
    while True:
        port = 10_000 + int.from_bytes(os.urandom(2), "big") % 12_000
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


class Program:
    """Ends with the thread that has started it."""

    def __init__(self, directory: Path, *command: object, user: str | None = None, **variables: object) -> None:
        self.directory, self.command, self.user, self.variables = directory, command, user, variables
        self.start()

    def start(self) -> None:
        def prepare() -> None:
            # A background job of a shell ignores these, and the program would inherit that.
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            signal.signal(signal.SIGQUIT, signal.SIG_DFL)
            if self.user and os.geteuid() == 0:
                os.setuid(pwd.getpwnam(self.user).pw_uid)
            ctypes.CDLL(None).prctl(1, signal.SIGKILL)

        with open(self.directory / "log", "a") as log:
            variables = {**os.environ, **{name: str(value) for name, value in self.variables.items()}}
            self.process = subprocess.Popen(
                [str(word) for word in self.command],
                cwd=self.directory,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=prepare,
            )

    def stop(self, how: signal.Signals) -> None:
        self.process.send_signal(how)
        self.process.wait(120)


class Server(ABC):
    """`programs` end in this order, and the first is the one that restarts."""

    crash = signal.SIGKILL
    # A server that takes longer to shut down is killed. RabbitMQ can wait ten minutes for a queue that hangs.
    shutdown_seconds: float = 45
    # Returns the bytes by which the server names one of its ports in a response, if it ever does.
    spell: Callable[[int], bytes] | None = None

    def __init__(self, runner: Runner) -> None:
        self.runner = runner
        self.directory = runner.directory
        self.port = free_port()
        self.ports = [self.port]
        self.address = f"127.0.0.1:{self.port}"
        self.programs: list[Program] = []

        self.launch()
        self.await_start()

    @abstractmethod
    def launch(self) -> None:
        """Configures and starts `programs`."""

    def await_start(self) -> None:
        process, log = self.programs[0].process, self.programs[0].directory / "log"
        until(f"{type(self).__name__} is ready", lambda: process.poll() is not None or self.is_ready(), 300)
        assert process.poll() is None, log.read_text(errors="replace")[-3000:]

    def is_ready(self) -> bool:
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def restart(self) -> None:
        self.shut_down(self.programs[0])
        self.programs[0].start()
        self.await_start()

    def disturb(self, random: Random) -> None:
        """Does what a healthy server may do at any time, which must fail no call."""
        time.sleep(0.05)

    def stop(self) -> None:
        for program in self.programs:
            self.shut_down(program)

    def shut_down(self, program: Program) -> None:
        program.process.send_signal(self.crash)
        try:
            program.process.wait(self.shutdown_seconds)
        except subprocess.TimeoutExpired:
            print(f"note: {type(self).__name__} has not shut down within {self.shutdown_seconds} s, and is killed")
            program.stop(signal.SIGKILL)

    def certify(self) -> None:
        """Writes a certificate for the name `db.test`, which is its own authority."""
        request = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=db.test"
        extensions = ["-addext", "subjectAltName=DNS:db.test", "-addext", "basicConstraints=critical,CA:FALSE"]
        output_of("openssl", *request.split(), *extensions, cwd=self.directory)
