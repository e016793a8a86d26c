"""Derives the requests of a run, and the rows of its errors table, from the target's log."""

import math
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from .case import HANGING_STEP, MESSAGE_CHECK, STEPS, Language
from .target import Attempt

STEP_PREFIXES = {"yaml": "shop/", "k6": "shop/POST ", "locust": "Shop/POST "}
# Up to this number of causes for a step and outcome, each cause must have its own exact row.
MAX_EXACT_CAUSES = 20


@dataclass(frozen=True)
class Signature:
    """What the requests of one row have in common."""

    step: str
    outcome: str
    cause: str = ""  # The status code, check, capture, or message that the row must name.

    def __str__(self) -> str:
        return f"{self.step}: {self.outcome} {self.cause}".strip()


@dataclass(frozen=True)
class LoggedRequest:
    """A request, which counts once, with the result of its last attempt."""

    signature: Signature
    last_attempt: Attempt
    # The client saw the result between these times, however busy the machine was.
    earliest_ms: float
    latest_ms: float

    @property
    def has_failed(self) -> bool:
        return self.signature.outcome != "ok"


def logged_requests(log: Sequence[Attempt], language: Language) -> list[LoggedRequest]:
    attempts_by_vu = defaultdict(list)
    for attempt in log:
        attempts_by_vu[attempt.vu].append(attempt)

    requests = []
    for attempts in attempts_by_vu.values():
        for attempt, following in zip(attempts, [*attempts[1:], None], strict=True):
            was_retried = following and (following.iteration, following.step) == (attempt.iteration, attempt.step)
            if not was_retried:
                latest_ms = following.arrival_ms if following else math.inf
                requests.append(LoggedRequest(signature_of(attempt, language), attempt, attempt.arrival_ms, latest_ms))
    return requests


def signature_of(attempt: Attempt, language: Language) -> Signature:
    step = STEP_PREFIXES[language] + attempt.step
    if attempt.status is None:
        return Signature(step, "timeout" if attempt.fault == "hang" else "reset")
    if attempt.status >= 400:
        return Signature(step, f"http_{attempt.status // 100}xx", str(attempt.status))

    # In k6, a failed check does not fail its request.
    if attempt.fault is None or language == "k6":
        return Signature(step, "ok")
    if language == "yaml" and attempt.fault != "content":
        return Signature(step, "check_failed", MESSAGE_CHECK)
    return Signature(step, "check_failed", attempt.name)


def expected_rows(requests: Sequence[LoggedRequest]) -> dict[Signature, list[LoggedRequest]]:
    rows: dict[Signature, list[LoggedRequest]] = {}
    for request in requests:
        if request.has_failed:
            rows.setdefault(request.signature, []).append(request)
    return rows


def without_cause(signature: Signature) -> Signature:
    return Signature(signature.step, signature.outcome)


def crowded_groups(requests: Sequence[LoggedRequest]) -> set[Signature]:
    """Returns the steps and outcomes with too many causes to list, or with messages that never repeat."""
    signatures = expected_rows(requests)
    cause_counts = Counter(map(without_cause, signatures))
    unique = {signature for signature in signatures if signature.outcome == "check_failed" and not signature.cause}
    return unique | {group for group, count in cause_counts.items() if count > MAX_EXACT_CAUSES}


def may_hide_timeout(log: Sequence[Attempt], timeout_ms: int) -> bool:
    """Whether the machine stalled for so long that an attempt may have timed out although the target did not hang."""
    position = STEPS.index(HANGING_STEP)
    deadlines_ms: dict[str, float] = {}
    for attempt in log:
        if attempt.step == STEPS[position - 1]:
            deadlines_ms[attempt.vu] = attempt.arrival_ms + timeout_ms
        elif attempt.fault == "hang":
            deadlines_ms[attempt.vu] += timeout_ms
        elif attempt.step == STEPS[position + 1] and attempt.arrival_ms >= deadlines_ms[attempt.vu]:
            return True
    return False
