"""Compares what the server saw of two runs of a case.

Counts must be equal. However, a test with a duration can run a few iterations more or less, and each of those explains
a difference of one iteration's requests. Times must be equal within a margin that a busy machine does not reach.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import zip_longest
from typing import TypeVar

from ..differences import Difference
from .case import Case, ConstantVus, Pause, RampingVus, Send, Setup
from .clients import Run
from .connections import Closer, Connection
from .tolerances import alike, descending, equal

Fact = TypeVar("Fact")

# The generated pauses make a connection that is closed too late stay at least twice as long.
MARGIN_SECONDS = 1.2
# With fewer connections, the order in which they open decides how many requests a replica gets.
CONNECTIONS_FOR_BALANCE = 16
BALANCE_MARGIN = 0.2


@dataclass(frozen=True)
class Comparison:
    case: Case
    reference: Run
    ours: Run

    def differences(self) -> list[Difference]:
        found = list(equal("exit code", self.reference.exit_code, self.ours.exit_code))
        found += self.compare_vus()
        if self.case.overloads_server:
            return found

        found += self.compare_requests()
        # k6 has run without the limits, so `guarantees` checks these connections instead.
        if not (self.case.limits and self.ours.client.is_native):
            found += self.compare_connections()
            found += self.compare_replicas()
            found += self.compare_closes()
            found += self.compare_resets()
            found += self.compare_times()
        return found

    def both(self, measure: Callable[[Run], Fact]) -> tuple[Fact, Fact]:
        """Returns a fact of the reference's run, and the same fact of ours."""
        return measure(self.reference), measure(self.ours)

    @property
    def has_same_vus(self) -> bool:
        """With an arrival rate, a YAML test takes turns on its connections, whereas k6 takes turns on its VUs."""
        return not (self.ours.client.is_native and self.case.has_arrival_rate)

    @property
    def has_choice_of_connections(self) -> bool:
        """After a batch over HTTP/1.1, a single request can take any of the batch's connections."""
        return self.case.widest_batch > 1 and not self.case.setup.has_http2

    @property
    def drift(self) -> int:
        """The number of iterations that only one of the runs has, or that another VU has run."""
        expected = self.reference.iterations_by_vu
        actual = self.ours.iterations_by_vu
        if self.case.has_arrival_rate:
            return abs(expected.total() - actual.total())
        pairs = zip_longest(descending(list(expected.values())), descending(list(actual.values())), fillvalue=0)
        return int(sum(abs(left - right) for left, right in pairs))

    @property
    def slack(self) -> int:
        """The number of connections that the drift explains."""
        return self.drift * self.case.requests_per_iteration

    def compare_vus(self) -> Iterator[Difference]:
        if not self.has_same_vus:
            return

        expected = self.reference.iterations_by_vu
        actual = self.ours.iterations_by_vu
        # An extra arrival can go to a VU that has not run yet.
        spare_vus = self.drift if self.case.has_arrival_rate else 0
        yield from equal("VUs that sent requests", len(expected), len(actual), spare_vus)

        if not self.case.overloads_server:
            counts = (list(expected.values()), list(actual.values()))
            yield from alike("iterations of each VU", *counts, margin=self.spare_iterations_per_vu)

    @property
    def spare_iterations_per_vu(self) -> int:
        """A slow machine costs a VU the iterations that fit into the margin."""
        if isinstance(self.case.load, ConstantVus | RampingVus):
            return 1 + int(MARGIN_SECONDS / self.case.iteration_seconds)
        return 1

    def compare_requests(self) -> Iterator[Difference]:
        yield from equal("iterations", *self.both(lambda run: run.iterations_by_vu.total()), self.spare_iterations)
        yield from equal("statuses", *self.both(self.statuses))
        yield from equal("missing or repeated requests", *self.both(self.miscount))

    @property
    def spare_iterations(self) -> int:
        if isinstance(self.case.load, ConstantVus | RampingVus):
            return self.case.load.vus * self.spare_iterations_per_vu
        # Either tool may start an arrival at the first and at the last instant.
        return 2 if self.case.has_arrival_rate else 0

    def statuses(self, run: Run) -> list[str]:
        """Lists the statuses of each step. Chance decides which steps reach a broken replica."""
        found = set()
        for request in run.requests:
            step = self.case.steps[request.label.step]
            # nginx logs an abandoned request with a status that depends on when it notices.
            is_interrupted = self.case.interrupts_iterations and request.status is None
            if isinstance(step, Send) and step.page != "hang" and not is_interrupted:
                place = "any step" if self.case.setup is Setup.HAPROXY_BROKEN else f"step {request.label.step}"
                found.add(f"{place}: {request.status}")
        return sorted(found)

    def miscount(self, run: Run) -> int:
        """Counts the requests by which the steps, apart from those that time out, differ from the iterations."""
        received = Counter(request.label.step for request in run.requests)
        iterations = run.iterations_by_vu.total()
        return sum(
            abs(received[position] - iterations * step.count)
            for position, step in enumerate(self.case.steps)
            if isinstance(step, Send) and step.page != "hang"
        )

    def compare_connections(self) -> Iterator[Difference]:
        expected = self.reference.used_connections
        actual = self.ours.used_connections
        yield from equal("connections with requests", len(expected), len(actual), self.slack)

        # k6 dials once for each request of a batch, and then finds that HTTP/2 needs only one of the connections.
        unused = self.both(lambda run: len(run.connections) - len(run.used_connections))
        spare_dials = len(actual) * (self.case.widest_batch - 1) if self.case.setup.has_http2 else 0
        if unused[1] > max(unused[0], spare_dials) + interruptible_requests(self.case):
            yield from equal("connections without requests", *unused)

        sizes = self.both(lambda run: [len(connection.requests) for connection in run.used_connections])
        yield from alike("requests of each connection", *sizes, margin=self.spare_requests, outliers=self.slack)

        if self.has_same_vus:
            yield from equal("most VUs on one connection", most_vus(expected), most_vus(actual))

    @property
    def spare_requests(self) -> int:
        """By how many requests a connection can differ without a fault."""
        if self.has_choice_of_connections:
            single_requests = sum(send.count == 1 for send in self.case.sends)
            return max(self.reference.iterations_by_vu.values()) * (single_requests + 1)
        # The VU that has one turn more than the others depends on the order in which iterations end.
        return self.case.requests_per_iteration if self.case.has_arrival_rate else 0

    def compare_replicas(self) -> Iterator[Difference]:
        expected = requests_by_replica(self.reference)
        actual = requests_by_replica(self.ours)
        yield from equal("replicas that got requests", len(expected), len(actual))

        if expected and actual and len(self.reference.used_connections) >= CONNECTIONS_FOR_BALANCE:
            fractions = (busiest_fraction(expected), busiest_fraction(actual))
            yield from equal("fraction of the requests at the busiest replica", *fractions, BALANCE_MARGIN)

    def compare_closes(self) -> Iterator[Difference]:
        expected = self.comparable_connections(self.reference)
        actual = self.comparable_connections(self.ours)

        undecided = sum(map(self.is_near_keep_alive, expected + actual))
        expected_closers = Counter(map(self.closer_of, expected))
        actual_closers = Counter(map(self.closer_of, actual))
        for closer in Closer:
            counts = (expected_closers[closer], actual_closers[closer])
            yield from equal(f"connections {closer.value}", *counts, self.slack + undecided)

        announcing = self.both(lambda run: prevalence([request.says_close for request in run.requests]))
        yield from equal("requests that say `Connection: close`", *announcing)

    def compare_resets(self) -> Iterator[Difference]:
        resets = self.both(lambda run: sum(connection.is_reset_by_client for connection in run.used_connections))
        spare_resets = interruptible_requests(self.case) + (self.slack if resets[0] else 0)
        if self.case.setup.has_http2:
            # The kernel resets a connection that has unread data, and nginx's TLS alert sometimes arrives just in time.
            spare_resets += 2 + len(self.reference.used_connections) // 4
        if resets[1] > resets[0]:
            yield from equal("connections that the client ends with RST", *resets, spare_resets)

    def closer_of(self, connection: Connection) -> Closer:
        """After a GOAWAY or a TLS alert, either side can send the first FIN. Only nginx's timeout is certain."""
        if not self.case.setup.has_http2:
            return connection.closer

        keep_alive = self.case.setup.keep_alive
        has_expired = keep_alive is not None and connection.final_idle_seconds > keep_alive - MARGIN_SECONDS
        return connection.closer if has_expired else Closer.CLIENT

    def is_near_keep_alive(self, connection: Connection) -> bool:
        """Returns whether the server would have closed first if the test had ended a little later."""
        keep_alive = self.case.setup.keep_alive
        if keep_alive is None or connection.closer is not Closer.CLIENT:
            return False
        return connection.final_idle_seconds > keep_alive - self.time_margin

    @property
    def time_margin(self) -> float:
        """One more iteration can delay the end of the test, and with it the close of every connection."""
        is_prolonged = self.drift > 0 and not self.case.interrupts_iterations and not self.case.has_arrival_rate
        return MARGIN_SECONDS + (self.case.iteration_seconds if is_prolonged else 0)

    def compare_times(self) -> Iterator[Difference]:
        half_closed = self.both(lambda run: [connection.half_closed_seconds for connection in run.used_connections])
        # An extra iteration explains an extra half-closed connection only if the reference has any.
        outliers = self.slack if max(half_closed[0]) > MARGIN_SECONDS else 0
        yield from alike("seconds half-closed", *half_closed, margin=MARGIN_SECONDS, outliers=outliers)

        idle = self.both(lambda run: [connection.final_idle_seconds for connection in self.comparable_connections(run)])
        yield from alike("seconds idle before the close", *idle, margin=self.time_margin, outliers=self.slack)

        lifetimes = self.both(lambda run: [connection.open_seconds for connection in self.comparable_connections(run)])
        if self.has_choice_of_connections:
            means = [round(sum(values) / max(1, len(values)), 1) for values in lifetimes]
            yield from equal("mean seconds open", means[0], means[1], self.time_margin)
        else:
            yield from alike("seconds open", *lifetimes, margin=self.time_margin, outliers=self.slack)

    def comparable_connections(self, run: Run) -> list[Connection]:
        """Leaves out the connections that a YAML test closes when their VU stops. k6 keeps them until it exits."""
        if self.case.has_arrival_rate or not self.ours.client.is_native:
            return run.used_connections
        return [connection for connection in run.used_connections if not is_left_over(self.case, run, connection)]


def interruptible_requests(case: Case) -> int:
    """Returns how many requests the end of the test can catch, at any point between their SYN and their response."""
    if not case.interrupts_iterations:
        return 0
    requests_per_second = case.load.vus * case.requests_per_iteration / case.iteration_seconds
    return int(requests_per_second * MARGIN_SECONDS)


def is_left_over(case: Case, run: Run, connection: Connection) -> bool:
    """Returns whether the connection may have been open when its VU had sent its last request."""
    label = connection.requests[-1].label
    last_iteration = max(request.label.iteration for request in run.requests if request.label.vu == label.vu)
    if connection.closer is Closer.ANNOUNCED or label.iteration < last_iteration:
        return False

    pauses = [step.seconds for step in case.steps[label.step : -1] if isinstance(step, Pause)]
    return case.setup.keep_alive is None or sum(pauses) < case.setup.keep_alive


def most_vus(connections: list[Connection]) -> int:
    return max((len({request.label.vu for request in connection.requests}) for connection in connections), default=0)


def requests_by_replica(run: Run) -> Counter[str]:
    return Counter(request.replica for request in run.requests if request.replica)


def busiest_fraction(requests: Counter[str]) -> float:
    return round(max(requests.values()) / requests.total(), 2)


def prevalence(facts: list[bool]) -> str:
    return "all" if all(facts) else "some" if any(facts) else "none"
