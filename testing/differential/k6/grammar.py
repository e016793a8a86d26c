"""Expands the rules in rules/*.txt into cases. docs/internals/conformance.md describes the notation."""

import random
import re
from dataclasses import dataclass

from .tools import HOME

REFERENCE = re.compile(r"\$([a-z_]+)(?:\{(\d)([,;])(\d)\})?")
WEIGHT = re.compile(r"(?:(\d+)x )?(.*)")
PLACE = re.compile(r"(?:(init|setup|watch|top|flag|env): )?(.*)")
# One in this many cases is a whole script with a process of its own.
WHOLE_EVERY = 20


@dataclass(frozen=True)
class Step:
    number: int  # Stays the same while the case shrinks.
    place: str
    code: str

    def __str__(self) -> str:
        return self.code if self.place in ("call", "top") else f"{self.place}: {self.code}"


@dataclass(frozen=True)
class Case:
    seed: int
    is_whole: bool
    steps: tuple[Step, ...]

    def __str__(self) -> str:
        return "\n".join(map(str, self.steps))

    def at(self, place: str) -> list[Step]:
        return [step for step in self.steps if step.place == place]


class Grammar:
    def __init__(self) -> None:
        self.rules: dict[str, list[tuple[int, str]]] = {}
        for path in sorted(HOME.glob("rules/*.txt")):
            self.read(path.read_text(encoding="utf-8"))

    def read(self, text: str) -> None:
        rule: list[tuple[int, str]] = []
        for line in text.splitlines():
            if not line or line.startswith("# "):
                continue
            if line.startswith("== "):
                rule = self.rules.setdefault(line[3:], [])
            elif line.startswith("  "):
                rule[-1] = (rule[-1][0], f"{rule[-1][1]}\n{line.strip()}")
            else:
                for choice in line.split(" ¦ "):
                    weight, code = WEIGHT.findall(choice)[0]
                    rule.append((int(weight or 1), code))

    def expand(self, name: str, chance: random.Random) -> str:
        def replace(match: re.Match[str]) -> str:
            count = chance.randint(int(match[2]), int(match[4])) if match[2] else 1
            return ("\n" if match[3] == ";" else ", ").join(self.expand(match[1], chance) for _ in range(count))

        weights, choices = zip(*self.rules[name], strict=True)
        return REFERENCE.sub(replace, chance.choices(choices, weights)[0])

    def case(self, seed: int) -> Case:
        is_whole = seed % WHOLE_EVERY == WHOLE_EVERY - 1
        lines = self.expand("script" if is_whole else "case", random.Random(seed)).splitlines()
        placed = [PLACE.findall(line)[0] for line in lines if line]
        return Case(seed, is_whole, tuple(Step(at, place or "call", code) for at, (place, code) in enumerate(placed)))
