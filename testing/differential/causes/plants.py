"""The planted bottlenecks, and what the first finding must say about each."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from ..reports import Json
from .stacks import Bookshop, BoxOffice, Stack

# Each planted limit lies near 10 iterations per second.
RAMP: Json = {"start_rate": "3/s", "stages": [{"to": "16/s", "over": "30s"}]}
STEADY: Json = {"rate": "5/s", "duration": "18s"}


@dataclass(frozen=True)
class Plant:
    stack: type[Stack]
    load: Json
    settings: Mapping[str, object] = field(default_factory=dict)
    # Words of the first finding. Without any, the stack is healthy, and there must be no cause.
    words: tuple[str, ...] = ()
    # The servers that a cause may name.
    servers: tuple[str, ...] = ()
    # Words of the advice for what the test cannot observe.
    warning: str = ""


PLANTS = {
    "python-healthy": Plant(Bookshop, STEADY),
    "python-healthy-ramp": Plant(Bookshop, RAMP),
    "python-workers": Plant(Bookshop, RAMP, {"THREADS": 4}, ("queued in front of `app`", "about 4 at once"), ("app",)),
    "python-pool": Plant(Bookshop, RAMP, {"POOL": 2}, ("only 2 sessions of `db`",), ("db",)),
    "python-lock": Plant(Bookshop, RAMP, {"HOT_ROW": 1}, ("held locks", "UPDATE books"), ("db",)),
    "python-scan": Plant(Bookshop, STEADY, {"SCAN": 1}, ("FROM ratings", "index"), ("db",)),
    "python-loop": Plant(Bookshop, STEADY, {"LOOP": 1}, ("SELECT copies", "150 times"), ("db",)),
    "python-leak": Plant(Bookshop, STEADY, {"LEAK_BYTES": 2e6}, ("memory of `app`", "kept growing"), ("app",)),
    "python-dependency": Plant(Bookshop, RAMP, {"TELLERS": 2}, ("to `bank` were slow",), ("app",)),
    # Without a connection for its upstream, nginx answers with an error that none of its metrics counts.
    "python-proxy": Plant(Bookshop, RAMP, {"PROXY_CONNECTIONS": 12}, ("with status 500",)),
    "node-healthy": Plant(BoxOffice, STEADY),
    "node-healthy-ramp": Plant(BoxOffice, RAMP),
    "node-cpu": Plant(BoxOffice, RAMP, {"CPU_SECONDS": 0.09}, ("CPU of `app`",), ("app",)),
    "node-pool": Plant(BoxOffice, RAMP, {"POOL": 2}, ("only 2 sessions of `db`",), ("db",)),
    "node-lock": Plant(BoxOffice, RAMP, {"HOT_ROW": 1}, ("held locks", "UPDATE shows"), ("db",)),
    "node-scan": Plant(BoxOffice, STEADY, {"SCAN": 1}, ("FROM tickets", "150,000 rows"), ("db",)),
    "node-loop": Plant(BoxOffice, STEADY, {"LOOP": 1}, ("SELECT seats", "150 times"), ("db",)),
    "node-prepared-loop": Plant(BoxOffice, STEADY, {"LOOP": 1, "PREPARED": 1}, warning="prepared statements"),
    "python-no-extension": Plant(Bookshop, STEADY, {"SQL": "DROP EXTENSION pg_stat_statements"}, warning="CREATE EXT"),
    "python-no-privilege": Plant(Bookshop, STEADY, {"SQL": "REVOKE pg_read_all_stats FROM monitor"}, warning="grant"),
    "node-no-privilege": Plant(
        BoxOffice, STEADY, {"SQL": "REVOKE ALL, GRANT OPTION FROM monitor@'127.0.0.1'"}, warning="grant `PROCESS`"
    ),
    "node-leak": Plant(BoxOffice, STEADY, {"LEAK_BYTES": 2e6}, ("memory of `app`", "kept growing"), ("app",)),
    "prometheus-cpu": Plant(BoxOffice, RAMP, {"CPU_SECONDS": 0.09, "PROMETHEUS": 1}, ("CPU of `app`",), ("app",)),
    "prometheus-lock": Plant(BoxOffice, RAMP, {"HOT_ROW": 1, "PROMETHEUS": 1}, ("waited for locks",), ("mariadb",)),
}
