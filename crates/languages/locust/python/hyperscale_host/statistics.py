"""Copies the master's statistics to a worker, whose own hold only what it has not reported yet."""

from __future__ import annotations

from typing import Any

from locust.event import Events
from locust.stats import RequestStats, setup_distributed_stats_event_listeners


def serialize(stats: Any) -> dict[str, Any]:
    """Returns the statistics in the format of a worker's report, without resetting them."""
    return {
        "stats": [entry.serialize() for entry in stats.entries.values()],
        "stats_total": stats.total.serialize(),
        "errors": stats.serialize_errors(),
    }


def show_to_listeners(environment: Any, serialized: dict[str, Any]) -> None:
    """Replaces `environment.stats`. Reports still come from the old object, so nothing is counted twice."""
    stats = RequestStats()
    events = Events()
    setup_distributed_stats_event_listeners(events, stats)
    events.worker_report.fire(client_id="master", data=serialized)

    # The requests that listeners send must still reach the master.
    stats.log_request = environment.stats.log_request
    stats.log_error = environment.stats.log_error
    environment.stats = stats
