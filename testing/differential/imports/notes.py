"""Reads the notes in which the importer lists how a test differs from its original."""

import re
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Note:
    cause: str
    # Each is a line of the input, the path of a Postman item, or an environment variable of the test.
    places: tuple[str, ...] = ()

    @staticmethod
    def parse(text: str) -> "Note":
        """Parses `cause (place; place)`. Both the cause and a place can contain parentheses."""
        match = re.fullmatch(r"(.*) \(((?:[^()]|\([^()]*\))*)\)", text)
        return Note(match[1], tuple(match[2].split("; "))) if match else Note(text)

    def lines(self) -> list[int]:
        return [int(match[1]) for place in self.places if (match := re.search(r"\bline (\d+)$", place))]

    def variables(self) -> list[str]:
        return [place.removeprefix("TEST_") for place in self.places if re.fullmatch(r"TEST_\w+", place)]


@dataclass
class Scope:
    """The sources whose requests, and those whose outcomes, the notes of a case concern.

    A source is a part of the input that sends requests: a curl command, a JMeter sampler, or a Postman item.
    """

    requests: set[str] = field(default_factory=set)
    outcomes: set[str] = field(default_factory=set)


def notes_under(heading: str, test: str) -> list[Note]:
    """Returns one section of the comment at the top of an imported test."""
    section = re.search(rf"^# {heading}:\n((?:# - .*\n)*)", test, re.MULTILINE)
    return [Note.parse(line.removeprefix("# - ")) for line in section[1].splitlines()] if section else []
