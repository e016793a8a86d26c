"""Checks a run of Hyperscale against the manual, where k6 and Locust have no equivalent."""

from collections.abc import Iterator
from itertools import pairwise

from .case import REQUESTS_BEFORE_GOAWAY, Case, Limits, Reuse, Setup
from .clients import Run
from .comparison import MARGIN_SECONDS, is_left_over
from .connections import Closer, Connection

# The client starts its clock a moment before or after the server sees a packet.
EARLY_SECONDS = 0.25


def broken_guarantees(case: Case, run: Run) -> list[str]:
    """Describes each kind of fault once, with its first connection."""
    faults = list(check_summary(case, run))
    if not run.client.is_native or case.overloads_server:
        return faults

    ports_by_fault: dict[str, list[int]] = {}
    for connection in run.used_connections:
        for fault in check_connection(case, run, connection):
            ports_by_fault.setdefault(fault, []).append(connection.client_port)
    faults += [f"{fault}: {len(ports)} connections, such as port {ports[0]}" for fault, ports in ports_by_fault.items()]

    if case.limits:
        faults += check_open_connections(case, case.limits, run)
    return faults


def check_summary(case: Case, run: Run) -> Iterator[str]:
    if run.client is run.client.reference:
        return

    most = len(run.connections)
    # The server can accept a connection whose VU is interrupted before it learns of that.
    least = min(most, len(run.used_connections)) if case.interrupts_iterations else most
    if run.reported_connections is None or not least <= run.reported_connections <= most:
        yield f"`connections.opened` is {run.reported_connections}, but the server saw {len(run.connections)}"


def check_connection(case: Case, run: Run, connection: Connection) -> Iterator[str]:
    is_pooled = case.limits is not None and case.limits.pool_size is not None
    if not case.has_arrival_rate and not is_pooled and is_left_over(case, run, connection):
        if connection.client_closed > vu_stop_time(case, run, connection) + MARGIN_SECONDS:
            yield "still open after its VU has stopped"

    if case.limits:
        yield from check_limits(case, case.limits, connection)
        if connection.half_closed_seconds > MARGIN_SECONDS:
            yield "left half-closed"
        if connection.is_reset_by_client and not case.setup.has_http2:
            yield "ended with RST"
        if not has_reached_limit(case.limits, connection) and is_closed_early(case, run, connection):
            yield "closed although it has reached no limit"
    elif case.reuse is Reuse.ALWAYS and not case.has_arrival_rate and is_closed_early(case, run, connection):
        yield "closed before its VU has stopped"


def check_limits(case: Case, limits: Limits, connection: Connection) -> Iterator[str]:
    requests = connection.requests
    if limits.max_requests and len(requests) > limits.max_requests:
        yield "more requests than `max_requests`"
    if len(requests) == limits.max_requests:
        if not case.setup.has_http2 and not requests[-1].says_close:
            yield "the last request under `max_requests` does not say `Connection: close`"
        if connection.client_closed > connection.last_used + abandoned_seconds(case, connection) + MARGIN_SECONDS:
            yield "still open after `max_requests`"

    if limits.idle and longest_idle_seconds(case, connection) > limits.idle + MARGIN_SECONDS:
        yield "still open after `idle`"

    if limits.max_age:
        expiry = connection.opened + limits.max_age
        if requests[-1].sent > expiry + MARGIN_SECONDS:
            yield "reused after `max_age`"
        finished = connection.last_used + abandoned_seconds(case, connection)
        if connection.client_closed > max(expiry, finished) + MARGIN_SECONDS:
            yield "still open after `max_age`"


def check_open_connections(case: Case, limits: Limits, run: Run) -> Iterator[str]:
    if limits.pool_size is None:
        return

    # A connection that the server has closed no longer counts, even if the client's close is still on its way.
    most_open = max(
        sum(other.opened <= connection.opened <= other.last_used for other in run.connections)
        for connection in run.connections
    )
    if most_open > limits.pool_size * case.cores:
        yield f"{most_open} connections at once, with a `pool_size` of {limits.pool_size} on {case.cores} cores"


def has_reached_limit(limits: Limits, connection: Connection) -> bool:
    is_used_up = len(connection.requests) == limits.max_requests
    is_idle = limits.idle is not None and connection.final_idle_seconds > limits.idle - EARLY_SECONDS
    is_old = limits.max_age is not None and connection.open_seconds > limits.max_age - EARLY_SECONDS
    return is_used_up or is_idle or is_old


def is_closed_early(case: Case, run: Run, connection: Connection) -> bool:
    """Returns whether the client gave up a healthy connection while it still had a use for it."""
    last_request = connection.requests[-1]
    if last_request.says_close:
        return True
    if connection.closer is not Closer.CLIENT or abandoned_seconds(case, connection) or case.interrupts_iterations:
        return False
    if case.setup is Setup.NGINX_GOAWAY and len(connection.requests) == REQUESTS_BEFORE_GOAWAY:
        return False
    # nginx sends GOAWAY at its keep-alive timeout, and the client's answer can precede nginx's own FIN.
    keep_alive = case.setup.keep_alive
    if case.setup.has_http2 and keep_alive and connection.final_idle_seconds > keep_alive - EARLY_SECONDS:
        return False

    if case.has_arrival_rate or (case.limits and case.limits.pool_size):
        # The connections belong to a core, whose last iteration can precede that of another core.
        end_of_use = max(request.sent for request in run.requests) - case.iteration_seconds
    else:
        end_of_use = vu_stop_time(case, run, connection)
    return connection.client_closed < end_of_use - MARGIN_SECONDS


def vu_stop_time(case: Case, run: Run, connection: Connection) -> float:
    vu = connection.requests[-1].label.vu
    last_request = max((request for request in run.requests if request.label.vu == vu), key=lambda it: it.sent)
    timed_out = last_request.sent + case.steps[last_request.label.step].seconds
    return (last_request.answered or timed_out) + case.final_pause


def abandoned_seconds(case: Case, connection: Connection) -> float:
    """Returns how long the client waited for a last response that never came, or 0."""
    request = connection.requests[-1]
    return case.steps[request.label.step].seconds if request.answered is None else 0.0


def longest_idle_seconds(case: Case, connection: Connection) -> float:
    pairs = pairwise(connection.requests)
    gaps = [later.sent - earlier.answered for earlier, later in pairs if earlier.answered]
    return max([*gaps, connection.final_idle_seconds - abandoned_seconds(case, connection)])
