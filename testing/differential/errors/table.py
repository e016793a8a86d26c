"""Compares the summary's errors table with the requests in the target's log."""

import math
import re
from collections import Counter
from collections.abc import Iterator, Sequence

from ..reports import Json
from .case import CAPTURES, CHECKS, MESSAGE_CHECK, MESSAGES
from .oracle import LoggedRequest, Signature, expected_rows, without_cause
from .target import QUOTED_ID
from .totals import mismatch

# A group is a step and an outcome.
MAX_ROWS_PER_GROUP = 40
MAX_TEXT_LENGTH = 512
# The workers' estimates of the job time can differ by this much.
CLOCK_TOLERANCE_MS = 50

# An example may quote a body, which has all names as JSON keys. Those keys do not name a cause.
NAMES = re.compile('(?<!{")(?<!, ")(' + "|".join([*CHECKS, *CAPTURES, MESSAGE_CHECK, *MESSAGES]) + ")")
ERROR_STATUS = re.compile(r"(?<![\w.=])[45]\d\d(?![\w.]| ?ms)")


def table_problems(rows: Sequence[Json], requests: Sequence[LoggedRequest], crowded: set[Signature]) -> Iterator[str]:
    """In the `crowded` groups, requests may be counted in an overflow row instead of the row of their cause."""
    expected = expected_rows(requests)
    yield from shape_problems(rows, requests)
    yield from sum_problems(rows, requests)

    job_start = JobStart(min(request.earliest_ms for request in requests))
    for row in rows:
        signature = row_signature(row)
        may_overflow = without_cause(signature) in crowded
        if may_overflow and not signature.cause:
            members = [request for request in requests if without_cause(request.signature) == signature]
        else:
            members = expected.get(signature, [])

        is_complete = row["count"] == len(members)
        if not is_complete and not (may_overflow and row["count"] < len(members)):
            yield f"{signature}: reported {row['count']} requests, expected {len(members)}"
        elif members:
            yield from status_problems(row)
            yield from example_problems(row, members, is_complete)
            yield from job_start.time_problems(row, members, is_complete)


def row_signature(row: Json) -> Signature:
    return Signature(row["step"], row["outcome"], named_cause(row["outcome"], row["cause"]))


def named_cause(outcome: str, text: str) -> str:
    """Returns the first status code or name in `text`. The rest of the wording is free."""
    pattern = {"http_4xx": ERROR_STATUS, "http_5xx": ERROR_STATUS, "check_failed": NAMES}.get(outcome)
    match = pattern.search(text) if pattern else None
    return match[0] if match else ""


def shape_problems(rows: Sequence[Json], requests: Sequence[LoggedRequest]) -> Iterator[str]:
    counts = [row["count"] for row in rows]
    yield from mismatch("order of the counts", counts, sorted(counts, reverse=True))

    for group, size in Counter(Signature(row["step"], row["outcome"]) for row in rows).items():
        if size > MAX_ROWS_PER_GROUP:
            yield f"{group} has {size} rows"
    for key, repeats in Counter((row["step"], row["outcome"], row["cause"]) for row in rows).items():
        yield from mismatch(f"rows for {key}", repeats, 1)

    completed = Counter(request.signature.step for request in requests)
    for row in rows:
        signature = row_signature(row)
        if not row["count"] or not row["cause"]:
            yield f"{signature}: the row has no requests or no cause"
        if not math.isclose(row["fraction"] * completed[row["step"]], row["count"], rel_tol=1e-6):
            yield f"{signature}: the fraction {row['fraction']} is not {row['count']} of {completed[row['step']]}"
        for field in ("cause", "first_example", "recent_example"):
            if len(row[field]) > MAX_TEXT_LENGTH or "\n" in row[field]:
                yield f"{signature}: `{field}` is not one short line: {row[field]!r}"


def sum_problems(rows: Sequence[Json], requests: Sequence[LoggedRequest]) -> Iterator[str]:
    logged = Counter(without_cause(request.signature) for request in requests if request.has_failed)
    listed: Counter[Signature] = Counter()
    for row in rows:
        listed[Signature(row["step"], row["outcome"])] += row["count"]

    for signature in logged | listed:
        yield from mismatch(f"{signature}: sum of the rows", listed[signature], logged[signature])


def status_problems(row: Json) -> Iterator[str]:
    signature = row_signature(row)
    expected = int(signature.cause) if signature.cause.isdecimal() else None
    yield from mismatch(f"{signature}: status", row.get("status"), expected)


def example_problems(row: Json, members: Sequence[LoggedRequest], is_complete: bool) -> Iterator[str]:
    signature = row_signature(row)
    members_by_id = {member.last_attempt.id: member for member in members}
    causes = {member.signature.cause for member in members}

    for field in ("first_example", "recent_example"):
        example = row[field]
        cause = named_cause(signature.outcome, example)
        has_other_id = any(int(quoted) not in members_by_id for quoted in QUOTED_ID.findall(example))
        has_other_step = set(re.findall(r"/(\w+)\?vu=", example)) - {members[0].last_attempt.step}
        has_other_status = members[0].last_attempt.status is None and ERROR_STATUS.search(example)
        if has_other_id or has_other_step or has_other_status or (cause and cause not in causes):
            yield f"{signature}: `{field}` belongs to another row: {example}"
        if is_complete and not example:
            yield f"{signature}: `{field}` is empty"

    quoted = QUOTED_ID.search(row["first_example"])
    if is_complete and quoted and (shown := members_by_id.get(int(quoted[1]))):
        if shown.earliest_ms > min(member.latest_ms for member in members) + 2 * CLOCK_TOLERANCE_MS:
            yield f"{signature}: `first_example` is not the first failure: {row['first_example']}"


class JobStart:
    """The period of the log in which the job's clock can have started.

    The clock starts after Hyperscale does, and before the first request. Each reported time narrows that period, and a
    time is wrong if it leaves none. A busy machine widens the bounds of requests, so it needs no further tolerance.
    """

    def __init__(self, first_request_ms: float) -> None:
        self.earliest_ms = 0.0
        self.latest_ms = first_request_ms

    def time_problems(self, row: Json, members: Sequence[LoggedRequest], is_complete: bool) -> Iterator[str]:
        if row["first_ms"] is None or row["last_ms"] is None or row["first_ms"] > row["last_ms"]:
            yield f"{row_signature(row)}: its times are {row['first_ms']} and {row['last_ms']}"
            return

        earliest = [member.earliest_ms for member in members]
        latest = [member.latest_ms for member in members]
        yield from self.narrow(row, "first_ms", min(earliest), min(latest) if is_complete else max(latest))
        yield from self.narrow(row, "last_ms", max(earliest) if is_complete else min(earliest), max(latest))

    def narrow(self, row: Json, field: str, from_ms: float, to_ms: float) -> Iterator[str]:
        earliest_ms = max(self.earliest_ms, from_ms - row[field] - CLOCK_TOLERANCE_MS)
        latest_ms = min(self.latest_ms, to_ms - row[field] + CLOCK_TOLERANCE_MS)
        if earliest_ms <= latest_ms:
            self.earliest_ms = earliest_ms
            self.latest_ms = latest_ms
        else:
            allowed = f"{from_ms - self.latest_ms:.0f} to {to_ms - self.earliest_ms:.0f}"
            yield f"{row_signature(row)}: `{field}` is {row[field]}, but the log and the times above allow {allowed}"
