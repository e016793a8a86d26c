"""Compares what the server saw of two runs of a case.

Counts must be equal. However, a test with a duration can run a few iterations more or less, and each of those explains
a difference of one iteration's requests. Times must be equal within a margin that a busy machine does not reach.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest

from ..differences import Difference
from .case import ArrivalRate, Case, ConstantVus, Pause, RampingVus, Send, Setup
from .clients import Run
from .connections import Closer, Connection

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
            found += self.compare_times()
        return found

    @property
    def has_same_vus(self) -> bool:
        """With an arrival rate, a YAML test takes turns on its connections, whereas k6 takes turns on its VUs."""
        return not (self.ours.client.is_native and self.case.has_arrival_rate)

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
        # An extra arrival can go to a VU that has not run yet, and so can the last step of a ramp.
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
        match self.case.load:
            case ArrivalRate():
                spare_iterations = 2  # Either tool may start an iteration at the first and at the last instant.
            case ConstantVus() | RampingVus():
                spare_iterations = self.case.load.vus * self.spare_iterations_per_vu
            case _:
                spare_iterations = 0

        totals = (self.reference.iterations_by_vu.total(), self.ours.iterations_by_vu.total())
        yield from equal("iterations", *totals, spare_iterations)
        yield from equal("statuses", self.statuses(self.reference), self.statuses(self.ours))
        yield from equal("missing or repeated requests", self.miscount(self.reference), self.miscount(self.ours))

    def statuses(self, run: Run) -> list[str]:
        """Lists the statuses of each step. Chance decides which steps reach a broken replica."""
        found = set()
        for request in run.requests:
            step = self.case.steps[request.label.step]
            # nginx logs an abandoned request with a status that depends on when it notices.
            if isinstance(step, Send) and step.page != "hang":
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
        unused = [len(run.connections) - len(run.used_connections) for run in (self.reference, self.ours)]
        spare_dials = len(actual) * (self.case.widest_batch - 1) if self.case.setup.has_http2 else 0
        if unused[1] > max(unused[0], spare_dials):
            yield from equal("connections without requests", *unused)

        sizes = [[len(connection.requests) for connection in connections] for connections in (expected, actual)]
        yield from alike("requests of each connection", *sizes, margin=self.spare_requests, outliers=self.slack)

        if self.has_same_vus:
            yield from equal("most VUs on one connection", most_vus(expected), most_vus(actual))

    @property
    def spare_requests(self) -> int:
        """By how many requests a connection can differ without a fault."""
        if self.case.widest_batch > 1 and not self.case.setup.has_http2:
            # The other requests of an iteration can take any of the batch's connections.
            single_requests = sum(send.count == 1 for send in self.case.sends)
            return max(self.reference.iterations_by_vu.values()) * (single_requests + 1)
        # The VU that has one turn more than the others depends on the order in which iterations end.
        return self.case.requests_per_iteration if self.case.has_arrival_rate else 0

    def compare_replicas(self) -> Iterator[Difference]:
        expected = requests_by_replica(self.reference)
        actual = requests_by_replica(self.ours)
        yield from equal("replicas that got requests", len(expected), len(actual))

        if expected and actual and len(self.reference.used_connections) >= CONNECTIONS_FOR_BALANCE:
            fractions = [round(max(counts.values()) / counts.total(), 2) for counts in (expected, actual)]
            yield from equal("fraction of the requests at the busiest replica", *fractions, BALANCE_MARGIN)

    def compare_closes(self) -> Iterator[Difference]:
        expected = self.comparable_connections(self.reference)
        actual = self.comparable_connections(self.ours)

        undecided = sum(map(self.is_near_keep_alive, expected + actual))
        for closer in Closer:
            counts = [list(map(self.closer_of, group)).count(closer) for group in (expected, actual)]
            yield from equal(f"connections {closer.value}", *counts, self.slack + undecided)

        runs = (self.reference, self.ours)
        announcing = [prevalence([request.says_close for request in run.requests]) for run in runs]
        yield from equal("requests that say `Connection: close`", *announcing)

        resets = [sum(connection.is_reset_by_client for connection in run.used_connections) for run in runs]
        if resets[1] > resets[0]:
            yield from equal("connections that the client ends with RST", *resets, self.slack if resets[0] else 0)

    def closer_of(self, connection: Connection) -> Closer:
        """TLS hides a GOAWAY, after which both sides close at once. Only the close of an idle connection is certain."""
        is_race = self.case.setup.has_http2 and connection.final_idle_seconds < MARGIN_SECONDS
        return Closer.CLIENT if is_race else connection.closer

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
        runs = (self.reference, self.ours)
        half_closed = [[connection.half_closed_seconds for connection in run.used_connections] for run in runs]
        # An extra iteration explains an extra half-closed connection only if the reference has any.
        outliers = self.slack if max(half_closed[0]) > MARGIN_SECONDS else 0
        yield from alike("seconds half-closed", *half_closed, margin=MARGIN_SECONDS, outliers=outliers)

        groups = [self.comparable_connections(run) for run in runs]
        idle = [[connection.final_idle_seconds for connection in group] for group in groups]
        yield from alike("seconds idle before the close", *idle, margin=self.time_margin, outliers=self.slack)

        lifetimes = [[connection.open_seconds for connection in group] for group in groups]
        yield from alike("seconds open", *lifetimes, margin=self.time_margin, outliers=self.slack)

    def comparable_connections(self, run: Run) -> list[Connection]:
        """Leaves out the connections that a YAML test closes when their VU stops. k6 keeps them until it exits."""
        if self.case.has_arrival_rate or not self.ours.client.is_native:
            return run.used_connections
        return [connection for connection in run.used_connections if not is_left_over(self.case, run, connection)]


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


def prevalence(facts: list[bool]) -> str:
    return "all" if all(facts) else "some" if any(facts) else "none"


def descending(values: Sequence[float]) -> list[float]:
    return sorted(values, reverse=True)


def equal(place: str, expected: object, actual: object, tolerance: float = 0) -> Iterator[Difference]:
    """Yields a difference unless the values are equal, or are numbers within the tolerance."""
    if isinstance(expected, int | float) and isinstance(actual, int | float) and abs(expected - actual) <= tolerance:
        return
    if expected != actual:
        yield Difference(place, "", f"{expected} ± {tolerance}" if tolerance else str(expected), str(actual))


def alike(
    place: str, expected: Sequence[float], actual: Sequence[float], margin: float, outliers: int = 0
) -> Iterator[Difference]:
    """Yields a difference unless two distributions agree, rank by rank."""
    if exceeds(actual, expected, margin, outliers) or exceeds(expected, actual, margin, outliers):
        allowance = f"± {margin:g}" + (f", except for {outliers}" if outliers else "")
        yield Difference(place, "", f"{summarize(expected)} ({allowance})", summarize(actual))


def exceeds(values: Sequence[float], limits: Sequence[float], margin: float, outliers: int) -> bool:
    """Ignores the largest `outliers` values, and compares each other value with the limit of its rank."""
    ranks = zip_longest(descending(values)[outliers:], descending(limits), fillvalue=0.0)
    return any(value > limit + margin for value, limit in ranks)


def summarize(values: Sequence[float]) -> str:
    counts = Counter(round(value, 1) for value in descending(values))
    return ", ".join(f"{count} × {value:g}" for value, count in counts.items()) or "none"
