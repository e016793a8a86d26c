"""Finds the kind of a sentence, reads its values, and records whether it is true."""

import math
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from .case import Case
from .log import TIMED_OUT, Entry, Log
from .tolerances import BUSY_FRACTION, LATENCY_FRACTION, NOISE_SECONDS, TIME_SECONDS

UNKNOWN_KIND = "unknown sentence"
ALL_STEPS = "all steps together"

# These are parts of the patterns of several kinds.
TIME = r"\+\d\d:\d\d"
DURATION = r"[\d.]+ (?:µs|ms|s)"
PERCENT = r"[<>]?[\d.]+ %"
LOAD = r"[\d,.]+(?:/s| iterations/s| VUs?)(?: in total)?"
NAME = rf"(?:`[^`]+`|{ALL_STEPS})"
NAMES = rf"{NAME}(?:, {NAME})*(?: and (?:{NAME}|\d+ more steps?))?"
FAILURES = r"(?:all|mostly) with [\w ]+"

Context = TypeVar("Context")


class FalseClaim(Exception):
    """The message says what the log shows instead."""


@dataclass(frozen=True)
class Judgment:
    kind: str
    sentence: str
    truth: str | None = None  # Present if the sentence is false.


@dataclass(frozen=True)
class Kind(Generic[Context]):
    name: str
    pattern: str
    check: Callable[[Context, re.Match[str]], None]  # Raises `FalseClaim`.


@dataclass
class Topic:
    """The event that the last headline was about. The sentences after it refer to it."""

    steps: Sequence[str] = ()
    start: float = 0
    end: float = math.inf
    is_about_errors: bool = False
    # After an outage, the first success of each step, which is infinite if it had none.
    recoveries: list[float] = field(default_factory=list)


@dataclass
class Evidence:
    case: Case
    log: Log
    topic: Topic = field(default_factory=Topic)
    # All rises that the report states. One that follows another ends the level that the earlier sentence describes.
    rises: list[Topic] = field(default_factory=list)

    def rise_starts(self, steps: Sequence[str], *, is_about_errors: bool) -> list[float]:
        similar = [rise for rise in self.rises if rise.is_about_errors == is_about_errors]
        return sorted(rise.start for rise in similar if set(rise.steps) & set(steps))

    def steps_in(self, names: str) -> list[str]:
        """The steps in a list such as "`shop/cart` and `shop/pay`"."""
        if names == ALL_STEPS:
            return list(self.case.steps)
        steps = [parse_step(name) for name in re.findall(r"`([^`]+)`", names)]
        require(set(steps) <= set(self.case.steps), f"the steps are {', '.join(self.case.steps)}")
        return steps

    def check_each(self, names: str, check: Callable[[Sequence[str]], None]) -> None:
        """Checks each named step, and that a list which ends in "2 more steps" could name as many."""
        named = self.steps_in(names)
        for steps in [named] if names == ALL_STEPS else [[step] for step in named]:
            check(steps)

        if more := re.search(r"(\d+) more step", names):
            others = [step for step in self.case.steps if step not in named]
            found = sum(judge("", "", check, [step]).truth is None for step in others)
            require(found >= int(more[1]), f"this is true of only {found} more steps")

    def noise(self, start: float, end: float) -> float:
        """The latency that the machine may have added between the client and the log."""
        return NOISE_SECONDS + max(self.log.stalls_between(start, end), default=0)

    def require_busy_machine(self, start: float, end: float) -> None:
        """The generator shares its machine with the target, and has too little work to be late otherwise."""
        end = min(end, self.case.duration)
        stalled = sum(self.log.stalls_between(start, end))
        require(stalled >= (end - start) * BUSY_FRACTION, f"the machine stalled the target for only {stalled:.3f} s")


def judge(kind: str, sentence: str, check: Callable[..., None], *arguments: object) -> Judgment:
    try:
        check(*arguments)
    except FalseClaim as error:
        return Judgment(kind, sentence, str(error))
    return Judgment(kind, sentence)


def judge_sentence(kinds: Iterable[Kind[Context]], context: Context, sentence: str) -> Judgment:
    for kind in kinds:
        if match := re.fullmatch(kind.pattern, sentence):
            return judge(kind.name, sentence, kind.check, context, match)
    return Judgment(UNKNOWN_KIND, sentence, "no checker knows this wording")


def require(is_true: bool, truth: str) -> None:
    if not is_true:
        raise FalseClaim(truth)


def require_within(
    subject: str, stated: float, values: Iterable[float | None], fraction: float = 0, margin: float = 0
) -> None:
    """The `values` are what the log gives for each way to read the statement, such as with other edges in time."""
    known = [value for value in values if value is not None]
    require(bool(known), f"the log has no requests for {subject}")

    low, high = min(known), max(known)
    truth = f"{low:.4g}" if low == high else f"{low:.4g} to {high:.4g}"
    is_near = low - abs(low) * fraction - margin <= stated <= high + abs(high) * fraction + margin
    require(is_near, f"{subject} is {truth} in the log, not {stated:.4g}")


def require_latency(subject: str, stated: float, values: Iterable[float | None], noise: float) -> None:
    require_within(subject, stated, values, LATENCY_FRACTION, noise)


def require_failure_kind(clause: str, entries: Sequence[Entry]) -> None:
    """Checks a clause such as "mostly with status 503"."""
    extent, _, stated = clause.partition(" with ")
    kinds = ["timeouts" if it.status == TIMED_OUT else f"status {it.status}" for it in entries if it.has_failed]
    count = kinds.count(stated)
    is_true = count == len(kinds) if extent == "all" else count * 2 >= len(kinds)
    require(count > 0 and is_true, f"{count} of the {len(kinds)} failures were with {stated}")


def is_same_time(shown: float, actual: float) -> bool:
    """A time is shown rounded down, so it stands for the middle of its second."""
    return abs(shown + 0.5 - actual) <= TIME_SECONDS


def parse_step(name: str) -> str:
    """The step of a name such as `shop/pay`, which is `shop/GET pay` in a script."""
    return re.split(r"[/ ]", name)[-1]


def parse_time(text: str) -> int:
    minutes, seconds = text.removeprefix("+").split(":")
    return int(minutes) * 60 + int(seconds)


def parse_number(text: str) -> float:
    """The number with which a text such as `1,200/s` or `<0.1 %` begins."""
    return float(re.split(r"[ /]", text.lstrip("<>"))[0].replace(",", ""))


def parse_duration(text: str) -> float:
    return parse_number(text) * {"µs": 1e-6, "ms": 1e-3, "s": 1}[text.split()[1]]


def parse_percent(text: str) -> float:
    return parse_number(text) / 100
