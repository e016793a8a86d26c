"""The random choices that all generators of inputs make."""

from random import Random
from typing import TypeVar

Option = TypeVar("Option")


class Dice:
    """Each call advances the generator, so a change in the order of calls changes the case of every seed."""

    def __init__(self, random: Random) -> None:
        self.random = random

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, *options: Option) -> Option:
        return self.random.choice(options)
