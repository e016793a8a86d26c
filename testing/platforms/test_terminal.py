"""The live view, on a pseudoterminal. Wine presents one to the program as a console."""

import os
import re
import select
import struct
import sys
import unittest

from .case import CANCELLED, SAVE_SUMMARY, Case

if sys.platform != "win32":
    import fcntl
    import termios

ESCAPES_AND_BREAKS = re.compile(rb"\x1b\[[0-9;?]*[A-Za-z]|[\r\n]")


class Pseudoterminal:
    def __init__(self, rows: int, columns: int) -> None:
        self.user_end, self.program_end = os.openpty()
        self.received = b""
        fcntl.ioctl(self.program_end, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))

    def has_shown(self, word: bytes) -> bool:
        """Also reads pending output, without which the program would block."""
        while select.select([self.user_end], [], [], 0.01)[0] and (chunk := os.read(self.user_end, 65536)):
            self.received += chunk
        return word in ESCAPES_AND_BREAKS.sub(b"", self.received)

    def close(self) -> None:
        os.close(self.program_end)
        os.close(self.user_end)


@unittest.skipIf(sys.platform == "win32", "Python has no pseudoterminals on Windows")
class Terminal(Case):
    def stop_with_keys(self, keys: bytes) -> None:
        if self.program.emulator and not self.program.is_for_windows:
            self.skipTest("QEMU 7.2 lacks the TCGETS2 request, so the program prints lines instead of the view")

        terminal = Pseudoterminal(rows=30, columns=100)
        self.addCleanup(terminal.close)
        self.variables["TERM"] = "xterm-256color"
        if self.program.is_for_windows:
            del self.variables["TERM"]  # The consoles of Windows do not set it.
        run = self.start("run", self.write_test("duration: 5m"), *SAVE_SUMMARY, terminal=terminal.program_end)

        try:
            run.until("the view lists its keys", lambda: terminal.has_shown(b"details") and len(self.target.paths) > 4)
            os.write(terminal.user_end, keys)
            run.until("the summary follows the view", lambda: terminal.has_shown(b"Totals") and run.has_ended())
            run.expect_exit(CANCELLED)
        except AssertionError as error:
            raise AssertionError(f"the terminal's last output was {terminal.received[-4000:]!r}") from error

    def test_q_stops_a_test_once_it_is_confirmed(self) -> None:
        self.stop_with_keys(b"qy")

        self.assert_summary_matches_target()

    def test_ctrl_c_in_the_view_stops_a_test(self) -> None:
        self.stop_with_keys(b"\x03")

        self.assert_summary_matches_target()
