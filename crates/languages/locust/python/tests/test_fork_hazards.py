from __future__ import annotations

import socket
import unittest

from hyperscale_host.fork_hazards import find_hazard, open_descriptors


class ForkHazardsTest(unittest.TestCase):
    def test_a_connection_is_a_hazard_but_a_listening_port_is_not(self) -> None:
        before = open_descriptors()

        with socket.create_server(("127.0.0.1", 0)) as server:
            self.assertIsNone(find_hazard(before))
            with socket.create_connection(server.getsockname()):
                self.assertIn("connection", find_hazard(before) or "")

    def test_a_file_is_a_hazard_until_it_has_been_read(self) -> None:
        before = open_descriptors()

        with open(__file__, "rb") as file:
            self.assertIn("file", find_hazard(before) or "")
            file.read()
            self.assertIsNone(find_hazard(before))
