"""Reduces cases to the smallest code that still shows their difference."""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from .grammar import Case

TOKEN = re.compile(r"""'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|`(?:\\.|[^`\\])*`|[][(){},;]""")


@dataclass(frozen=True)
class Cut:
    step: int
    start: int
    end: int


def elements(code: str) -> Iterator[tuple[int, int]]:
    """Yields the spans of properties, statements, and list items, each with its separator."""
    opened: list[tuple[str, int]] = []
    for token in TOKEN.finditer(code):
        text = token[0]
        if text in "([{":
            # Square brackets after a value are an index, which cannot be empty.
            is_index = text == "[" and re.search(r"[\w)\]]$", code[: token.start()])
            opened.append(("(" if is_index else text, token.end()))
        elif text in ",;)]}" and opened:
            bracket, start = opened.pop()
            end = token.end() if text in ",;" else token.start()
            if bracket != "(" and code[start:end].strip():
                yield start, end
            if text in ",;":
                opened.append((bracket, end))


def cuts(case: Case) -> list[Cut]:
    whole = [Cut(step.number, 0, len(step.code)) for step in case.steps]
    inner = [
        Cut(step.number, *span) for step in case.steps if step.place != "watch" for span in elements(step.code)
    ]
    return sorted(whole + inner, key=lambda cut: cut.start - cut.end)


def without(case: Case, chosen: Sequence[Cut]) -> Case:
    steps = []
    for step in case.steps:
        gone = {at for cut in chosen if cut.step == step.number for at in range(cut.start, cut.end)}
        if code := "".join(letter for at, letter in enumerate(step.code) if at not in gone):
            steps.append(replace(step, code=code))
    return replace(case, steps=tuple(steps))


Shows = Callable[[Sequence[Case]], list[bool]]


def shrink_together(cases: Sequence[Case], shows: Shows) -> list[Case]:
    """Tries every cut alone, then as many of the harmless ones as possible. All candidates share processes."""
    single = [(case, cut) for case in cases for cut in cuts(case)]
    outcomes = shows([without(case, [cut]) for case, cut in single])
    harmless = [pair for pair, is_shown in zip(single, outcomes, strict=True) if is_shown]
    pending = {case: [cut for owner, cut in harmless if owner == case] for case in cases}
    made: dict[Case, list[Cut]] = {case: [] for case in cases}
    while any(pending.values()):
        tries = [(case, count) for case in cases for count in range(1, len(pending[case]) + 1)]
        outcomes = shows([without(case, made[case] + pending[case][:count]) for case, count in tries])
        best = {case: count for (case, count), is_shown in zip(tries, outcomes, strict=True) if is_shown}
        for case in cases:
            count = best.get(case, 0)
            made[case] += pending[case][:count]
            pending[case] = pending[case][count + 1 :]
    return [without(case, made[case]) for case in cases]


def shrink_alone(case: Case, shows: Shows) -> Case:
    """Tries the largest cuts first and skips those inside them, because each try costs two processes."""
    made: list[Cut] = []
    for cut in cuts(case):
        is_gone = any(old.step == cut.step and old.start <= cut.start and cut.end <= old.end for old in made)
        if not is_gone and shows([without(case, [*made, cut])])[0]:
            made.append(cut)
    return without(case, made)
