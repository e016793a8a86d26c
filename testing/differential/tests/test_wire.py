from dataclasses import replace
from unittest import TestCase

from ..wire.capture import Flags, Packet
from ..wire.case import ArrivalRate, Case, ConstantVus, Limits, Pause, PerVuIterations, Send, Setup
from ..wire.clients import Client, Run
from ..wire.comparison import Comparison
from ..wire.connections import Closer, Connection, Label, Request, add_logged_requests, reconstruct
from ..wire.generator import generate
from ..wire.guarantees import broken_guarantees

NO_FLAGS = Flags(0)
REQUEST = b"GET /ok?vu=3&iteration=1&step=0&part=0 HTTP/1.1\r\nHost: a\r\n\r\n"

# One VU sends a request every three seconds, twice.
TWO_VISITS = Case(Setup.TOMCAT, PerVuIterations(1, 2), (Send(), Pause(3)))


def from_client(time, flags=NO_FLAGS, payload=b"", sequence=0):
    return Packet(time, 40000, True, sequence, flags, payload)


def from_server(time, flags=NO_FLAGS, payload=b""):
    return Packet(time, 40000, False, 0, flags, payload)


def request(time, iteration=0, vu=1, **fields):
    return Request(Label(vu, iteration), time, answered=time, status=200, **fields)


def connection(*requests, closed, server_closed=None):
    server_closed = closed + 0.001 if server_closed is None else server_closed
    return Connection(40000, requests[0].sent, list(requests), closed, server_closed)


def run(client, *connections, exit_code=0):
    return Run(client, exit_code, list(connections), len(connections))


def differing_places(case, reference, ours):
    return [difference.place for difference in Comparison(case, reference, ours).differences()]


class Reconstruction(TestCase):
    def test_a_connection_is_half_closed_from_the_response_that_ends_it(self):
        response = b"HTTP/1.1 500 Oops\r\nConnection: Close\r\nX-Replica: 7\r\n\r\n"
        packets = [
            from_client(0, Flags.SYN),
            from_client(1, payload=REQUEST),
            from_server(2, payload=response),
            from_server(4, Flags.FIN),
            from_client(5, Flags.RST),
        ]

        [seen] = reconstruct(packets)

        self.assertEqual(seen.requests, [Request(Label(3, 1), 1, False, 2, 500, True, "7")])
        self.assertEqual((seen.closer, seen.half_closed_seconds, seen.is_reset_by_client), (Closer.ANNOUNCED, 3, True))

    def test_a_retransmission_counts_once(self):
        packets = [from_client(0, Flags.SYN), from_client(1, payload=REQUEST), from_client(1.2, payload=REQUEST)]

        [seen] = reconstruct(packets)

        self.assertEqual(len(seen.requests), 1)

    def test_a_reset_by_the_server_ends_both_sides(self):
        [seen] = reconstruct([from_client(0, Flags.SYN), from_server(5, Flags.FIN), from_server(7, Flags.RST)])

        self.assertEqual((seen.closer, seen.half_closed_seconds), (Closer.SERVER, 2))

    def test_a_logged_request_belongs_to_the_connection_that_had_its_port_at_the_time(self):
        first, second = reconstruct([from_client(10, Flags.SYN), from_client(20, Flags.SYN, sequence=99)])

        add_logged_requests([first, second], "40000 11.0 0.5 200 /ok?vu=1\n40000 21.0 0.0 429 /ok?vu=2\n")

        self.assertEqual([[it.status for it in seen.requests] for seen in (first, second)], [[200], [429]])

    def test_the_readiness_check_is_no_request_of_a_later_connection_with_its_port(self):
        [seen] = reconstruct([from_client(10, Flags.SYN)])

        add_logged_requests([seen], "40000 2.0 0.0 200 /ok?readiness\n40000 11.0 0.5 200 /ok?vu=1\n")

        self.assertEqual([it.label.vu for it in seen.requests], [1])


class Comparisons(TestCase):
    def test_a_slow_machine_makes_no_difference(self):
        reference = run(Client.K6, connection(request(0), request(3, 1), closed=6))
        ours = run(Client.SCRIPT, connection(request(0), request(3.5, 1), closed=7))

        self.assertEqual(differing_places(TWO_VISITS, reference, ours), [])

    def test_a_late_answer_to_the_servers_close_differs(self):
        case = Case(Setup.APACHE, PerVuIterations(1, 1), (Send(), Pause(7.5)))
        reference = run(Client.K6, connection(request(0), closed=5.01, server_closed=5))

        for client in (Client.SCRIPT, Client.YAML):
            ours = run(client, connection(request(0), closed=7.5, server_closed=5))
            self.assertIn("seconds half-closed", differing_places(case, reference, ours))

    def test_an_arrival_rate_on_one_connection_differs(self):
        case = Case(Setup.HAPROXY, ArrivalRate(4, 1, 4), (Send(),))
        spread = [connection(request(0, vu=vu, replica=str(vu)), closed=1) for vu in range(4)]
        single = connection(*(request(0, iteration, replica="0") for iteration in range(4)), closed=1)

        places = differing_places(case, run(Client.K6, *spread), run(Client.YAML, single))

        self.assertLessEqual({"connections with requests", "replicas that got requests"}, set(places))

    def test_an_extra_iteration_explains_only_its_own_connection(self):
        case = Case(Setup.GUNICORN, ConstantVus(1, 3), (Send(), Pause(1)))
        closing = [connection(request(at, at, response_says_close=True), closed=at) for at in range(4)]
        reused = connection(*(request(at, at) for at in range(4)), closed=4)
        reference = run(Client.K6, *closing[:3])

        self.assertEqual(differing_places(case, reference, run(Client.SCRIPT, *closing)), [])
        self.assertIn("connections with requests", differing_places(case, reference, run(Client.SCRIPT, reused)))

    def test_a_missing_close_header_and_another_verdict_differ(self):
        reference = run(Client.K6, *(connection(request(at, at, says_close=True), closed=at) for at in range(2)))
        ours = run(Client.YAML, *(connection(request(at, at), closed=at) for at in range(2)), exit_code=99)

        places = differing_places(TWO_VISITS, reference, ours)

        self.assertLessEqual({"exit code", "requests that say `Connection: close`"}, set(places))

    def test_only_a_yaml_test_may_close_before_k6_when_its_vu_stops(self):
        reference = run(Client.K6, connection(request(0), request(3, 1), closed=10))
        early = connection(request(0), request(3, 1), closed=6)

        self.assertEqual(differing_places(TWO_VISITS, reference, run(Client.YAML, early)), [])
        self.assertIn("seconds open", differing_places(TWO_VISITS, reference, run(Client.SCRIPT, early)))


class Guarantees(TestCase):
    def faults(self, limits, *connections):
        found = broken_guarantees(replace(TWO_VISITS, limits=limits), run(Client.YAML, *connections))
        return [fault.partition(": 1 conn")[0].partition(": 2 conn")[0] for fault in found]

    def visits(self, open_seconds):
        return [connection(request(3 * visit, visit), closed=3 * visit + open_seconds) for visit in range(2)]

    def test_a_connection_must_close_when_it_expires(self):
        self.assertEqual(self.faults(Limits(idle=0.5), *self.visits(0.6)), [])
        self.assertEqual(self.faults(Limits(idle=0.5), *self.visits(3)), ["still open after `idle`"])
        self.assertEqual(self.faults(Limits(max_age=0.5), *self.visits(3)), ["still open after `max_age`"])

    def test_a_connection_must_not_close_before_it_expires(self):
        self.assertEqual(self.faults(Limits(idle=2), *self.visits(0.6)), ["closed although it has reached no limit"])

    def test_the_last_request_must_announce_the_close(self):
        silent = connection(request(0), request(3, 1), closed=3)
        announced = connection(request(0), request(3, 1, says_close=True), closed=3)

        self.assertEqual(self.faults(Limits(max_requests=2), announced), [])
        self.assertIn("does not say `Connection: close`", self.faults(Limits(max_requests=2), silent)[0])

    def test_a_vu_that_stops_must_close_its_connection(self):
        late = connection(request(0), request(3, 1), closed=9)

        self.assertEqual(self.faults(None, late), ["still open after its VU has stopped"])

    def test_the_summary_must_count_every_connection(self):
        ours = replace(run(Client.SCRIPT, *self.visits(1)), reported_connections=None)

        self.assertEqual(broken_guarantees(TWO_VISITS, ours), ["`connections.opened` is None, but the server saw 2"])


class Generator(TestCase):
    def test_no_pause_is_close_to_the_keep_alive_timeout(self):
        for case in map(generate, range(500)):
            pause = next(step for step in case.steps if isinstance(step, Pause))
            if case.setup.keep_alive:
                self.assertGreaterEqual(abs(pause.seconds - case.setup.keep_alive), 2.5, case)
