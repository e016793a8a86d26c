"""Finds the time in which a task neither sleeps nor waits for a request that it reports.

A custom client fires no event for what it does outside of its timed call, such as connecting or waiting for a pool.
If that hangs, the user sends no load, and no latency shows it.
"""

from __future__ import annotations

import traceback
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from . import errors

# A wait is overdue after this time, if it has also taken twice as long as any normal one of its class.
STUCK_S = 1.0
# The time between two inspections of the tasks that have not made progress.
INSPECTION_S = 0.2
# The first tasks of a class show which waits are normal for it, such as those for a message.
NORMAL_TASKS = 10
PLANNED_WAITS = frozenset(["sleep", "send_counted", "request_counted"])


@dataclass
class Habits:
    """What is normal for the tasks of one user class."""

    tasks: int = 0
    longest_blocked: float = 0


habits: defaultdict[str, Habits] = defaultdict(Habits)


def blocked_at(greenlet: Any) -> str | None:
    """Returns the place at which a greenlet is blocked, or None if it sleeps or waits for the engine."""
    frame = greenlet.gr_frame
    if frame is None or frame.f_code.co_name in PLANNED_WAITS:
        return None
    stack = list(traceback.walk_stack(frame))
    if any(caller.f_code.co_name in PLANNED_WAITS for caller, _ in stack):
        return None
    return errors.place(stack)


class Blocking:
    """The time for which the inspections have found the current task of a user blocked."""

    __slots__ = ("seconds", "stuck_seconds", "place")

    def __init__(self) -> None:
        # Since the task's last request.
        self.seconds = 0.0
        # The sum of its overdue waits.
        self.stuck_seconds = 0.0
        self.place = ""

    def inspect(self, greenlet: Any) -> None:
        # If the event loop is late, the time in between is Python's lag, which is not counted here.
        if (place := blocked_at(greenlet)) is not None:
            self.seconds += INSPECTION_S
            if not self.stuck_seconds and self.seconds <= STUCK_S:
                self.place = place

    def end_wait(self, kind: str, unreported_seconds: float) -> None:
        """`unreported_seconds` is the time since the task's last request that no response time covers."""
        seconds = min(self.seconds, unreported_seconds)
        self.seconds = 0.0

        normal = habits[kind]
        if normal.tasks >= NORMAL_TASKS and seconds > max(STUCK_S, 2 * normal.longest_blocked):
            self.stuck_seconds += seconds
        else:
            normal.longest_blocked = max(normal.longest_blocked, seconds)
