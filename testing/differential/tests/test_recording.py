import socket
from unittest import TestCase

from ..recording import RecordingServer, Response

GET = b"GET / HTTP/1.1\r\n\r\n"


def echo(request, _connection):
    return Response(body=request.body)


def exchange(data, behavior=echo):
    """Returns all bytes that the client receives, and the recorded requests."""
    with RecordingServer(behavior) as server, socket.create_connection(("127.0.0.1", server.port), 30) as client:
        client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        received = b"".join(iter(lambda: client.recv(4096), b""))
        server.wait_until_idle()
        return received, server.take()


class Recording(TestCase):
    def test_a_request_is_recorded_both_parsed_and_as_sent(self):
        sent = b"PUT /a b HTTP/1.1\r\nX-A:  \xf6\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n"

        _, (first, second) = exchange(sent + GET)

        self.assertEqual((first.method, first.target, first.header("x-a"), first.body), ("PUT", "/a b", "ö", b"abc"))
        self.assertEqual((first.raw, second.raw), (sent, GET))
        self.assertEqual((first.is_first, second.is_first), (True, False))

    def test_a_broken_request_is_recorded_without_a_response(self):
        for sent in (b"POST / HTTP/1.1\r\nContent-Length: 5\r\n\r\nab", b"garbage\r\n"):
            received, (request,) = exchange(sent)

            self.assertEqual((received, request.raw, request.is_valid), (b"", sent, False))

    def test_a_head_request_that_closes_gets_only_headers(self):
        received, _ = exchange(b"HEAD / HTTP/1.1\r\nConnection: close\r\n\r\n", lambda *_: Response(body=b"abc"))

        self.assertEqual(received, b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 3\r\n\r\n")

    def test_a_behavior_notices_that_the_client_hangs_up(self):
        noticed = []

        received, _ = exchange(GET, lambda _, connection: noticed.append(connection.wait_for_client(20)))

        self.assertEqual((received, noticed), (b"", [True]))

    def test_a_further_listener_shares_the_record_and_can_reset(self):
        with RecordingServer(lambda _, connection: connection.reset()) as server:
            address = server.listen()
            with socket.create_connection(address, 30) as client:
                client.sendall(GET)

                self.assertRaises(ConnectionResetError, client.recv, 1)
            self.assertEqual([request.server for request in server.take()], [address])
            self.assertEqual(server.take(), [])
