"""Keeps `--master` from exiting with 0 after it has lost a worker, whose load and last statistics are then missing."""

from __future__ import annotations

import logging
import sys

import gevent
from locust.env import Environment
from locust.runners import STATE_MISSING, STATE_RUNNING, STATE_SPAWNING, MasterRunner

EXIT_CODE_OF_INCONCLUSIVE = 115
# Locust remembers a missing worker for a minute.
POLL_INTERVAL_S = 1

logger = logging.getLogger("locust.main")


def watch(environment: Environment) -> None:
    runner = environment.runner
    assert isinstance(runner, MasterRunner)
    # Only the last run counts. A worker that returns has only been late with its heartbeats.
    lost: set[str] = set()
    lost_earlier: set[str] = set()

    def missing_workers() -> set[str]:
        return {worker.id for worker in runner.clients.values() if worker.state == STATE_MISSING}

    def on_start(**_: object) -> None:
        lost.clear()
        lost_earlier.update(missing_workers())

    def look(**_: object) -> None:
        if runner.state in (STATE_SPAWNING, STATE_RUNNING):
            lost.difference_update(runner.clients)
            lost.update(missing_workers() - lost_earlier)

    def poll() -> None:
        while True:
            gevent.sleep(POLL_INTERVAL_S)
            look()

    def on_quit(exit_code: int, **_: object) -> None:
        if lost and exit_code == 0:
            logger.error("INCONCLUSIVE: the test has lost the load of %s", ", ".join(sorted(lost)))
            sys.exit(EXIT_CODE_OF_INCONCLUSIVE)

    environment.events.test_start.add_listener(on_start)
    environment.events.test_stopping.add_listener(look)
    environment.events.quit.add_listener(on_quit)
    gevent.spawn(poll)
