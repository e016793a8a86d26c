"""Compares sample output with real output. Measured values differ between runs, so only the wording counts."""

from __future__ import annotations

import re

OMISSION = "…"
IDENTIFIER = re.compile(r"(?=[a-zA-Z-]*\d)[0-9a-zA-Z-]{12,}")
MEASUREMENT = re.compile(r"[-+−]?\d[\d,.:]*(?: ?(?:[nµm]?s|[kKMG]?i?B|k)\b)?")


class MissingLine(Exception):
    """The real output lacks a line of the sample."""


def wording(line: str) -> str:
    return " ".join(MEASUREMENT.sub("0", IDENTIFIER.sub("0", line)).split())


def refreshed(sample: str, output: str) -> str:
    """Returns the sample with each line replaced by its real counterpart. The lines must be in the same order."""
    remaining = iter(output.splitlines())
    lines = []
    for line in sample.splitlines():
        if line.strip() in ("", OMISSION):
            lines.append(line)
            continue

        if line.endswith(f"  {OMISSION}"):
            # The last column depends on the machine, so the sample keeps its own line.
            beginning = wording(line.removesuffix(OMISSION))
            if not any(wording(candidate).startswith(beginning) for candidate in remaining):
                raise MissingLine(line)
            lines.append(line)
            continue

        real = next((candidate for candidate in remaining if wording(candidate) == wording(line)), None)
        if real is None:
            raise MissingLine(line)
        lines.append(real.rstrip())
    return "\n".join(lines) + "\n"
