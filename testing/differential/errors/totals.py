"""Compares the summary's counts by step, status code, and worker with the target's log."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from ..reports import Json
from .case import WORKERS
from .oracle import LoggedRequest


def mismatch(subject: str, reported: object, expected: object) -> Iterator[str]:
    if reported != expected:
        yield f"{subject}: reported {reported}, expected {expected}"


def totals_problems(summary: Json, requests: Sequence[LoggedRequest], attempts: int) -> Iterator[str]:
    yield from count_problems("all steps", summary["totals"], requests)
    yield from mismatch("retries", summary["totals"]["retries"], attempts - len(requests))

    steps = {step["name"]: step["totals"] for step in summary["steps"] if step["totals"]["requests"]}
    yield from mismatch("steps", set(steps), {request.signature.step for request in requests})
    for name, totals in steps.items():
        yield from count_problems(name, totals, [request for request in requests if request.signature.step == name])


def count_problems(subject: str, totals: Json, requests: Sequence[LoggedRequest]) -> Iterator[str]:
    outcomes = Counter(request.signature.outcome for request in requests)
    yield from mismatch(f"outcomes of {subject}", +Counter(totals["outcomes"]), outcomes)

    statuses = Counter(str(request.last_attempt.status) for request in requests if request.last_attempt.status)
    yield from mismatch(f"statuses of {subject}", Counter(totals["statuses"]), statuses)


def worker_problems(
    rows: Sequence[Json], requests: Sequence[LoggedRequest], worker_of_vu: Mapping[str, str] | None
) -> Iterator[str]:
    """`worker_of_vu` is None for a local run, which does not have to list its only worker."""
    if worker_of_vu is not None:
        senders = sorted(set(worker_of_vu.values()))
        if len(senders) != WORKERS:
            yield f"only the workers {senders} have sent requests"
        yield from mismatch("workers", sorted(row["name"] for row in rows), senders)
    elif rows:
        yield from mismatch("number of workers", len(rows), 1)

    for row in rows:
        sent = requests
        if worker_of_vu is not None:
            sent = [request for request in requests if worker_of_vu.get(request.last_attempt.vu) == row["name"]]

        failed = sum(request.has_failed for request in sent)
        expected = {"workers": 1, "requests": len(sent), "failed": failed, "cancelled": 0, "unsent": 0}
        yield from mismatch(f"worker {row['name']}", {field: row[field] for field in expected}, expected)


def warmup_problems(summary: Json) -> Iterator[str]:
    """The log cannot tell exactly when the warm-up ended, so the tables after it are compared with its totals."""
    after = summary.get("after_warmup")
    if not after:
        return

    for step in after["steps"]:
        listed = Counter(ok=step["totals"]["outcomes"]["ok"])
        for row in after.get("errors", []):
            if row["step"] == step["name"]:
                listed[row["outcome"]] += row["count"]
        yield from mismatch(f"errors of {step['name']} after the warm-up", listed, +Counter(step["totals"]["outcomes"]))

    if summary.get("workers"):
        for field in ("requests", "failed"):
            total = sum(row[field] for row in after.get("workers", []))
            yield from mismatch(f"`{field}` of all workers after the warm-up", total, after["totals"][field])
