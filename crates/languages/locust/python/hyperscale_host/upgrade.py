"""Runs a project that pins an unsupported Locust with a supported one, in an environment of Hyperscale's own."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable, Iterator
from typing import NamedTuple, TypeVar

from .dependencies import Requirements
from .environments import NEWEST, OLDEST, SUPPORTED_VERSIONS, minor_version
from .errors import Refusal

Result = TypeVar("Result")

VARIABLE = "HYPERSCALE_UPGRADE_LOCUST"
# Before 1.0, the package was called `locustio`.
LOCUST = frozenset({"locust", "locustio"})
# An old project often pins these too, at versions that a newer Locust does not accept.
DEPENDENCIES_OF_LOCUST = frozenset(
    "blinker brotli click configargparse flask flask-basicauth flask-cors flask-login gevent geventhttpclient greenlet "
    "itsdangerous jinja2 markupsafe msgpack psutil pyzmq requests setuptools tomli typing-extensions urllib3 werkzeug "
    "zope-event zope-interface".split()
)
NAME = re.compile(r"([A-Za-z0-9][\w.-]*)(\[[^\]]*\])?\s*(?=[=<>~!;@]|$)")
UPPER_BOUND = re.compile(r"(===?|<=?|~=)\s*(\d+(?:\.\d+)*)(\.\*)?")


class Choice(NamedTuple):
    text: str  # Of a requirements file.
    lifted_pins: list[str]


def is_wanted() -> bool:
    return os.environ.get(VARIABLE, "").lower() not in ("", "0", "false", "no")


def require_consent(problem: str) -> None:
    """Refuses an old Locust, unless the user has chosen to replace it."""
    if not is_wanted():
        raise Refusal(
            f"{problem}, but Hyperscale supports {SUPPORTED_VERSIONS}; set {VARIABLE}=true to run with a supported "
            "Locust and the project's other packages, in a separate environment"
        )


def old_pin(requirements: Requirements | None) -> str | None:
    """Returns the line that rules out every supported Locust."""
    for line in logical_lines(requirements.lines if requirements else []):
        name = name_of(line)
        if name == "locustio" or (name == "locust" and rules_out_supported(line.partition(";")[0])):
            return line
    return None


def rules_out_supported(specifier: str) -> bool:
    for operator, number, wildcard in UPPER_BOUND.findall(specifier):
        parts = [int(part) for part in number.split(".")]
        if operator == "~=":
            parts.pop()
        if operator == "~=" or wildcard:
            parts.append(sys.maxsize)

        highest = (*parts, 0, 0)[:3]
        if highest[:2] < OLDEST or (operator == "<" and highest == (*OLDEST, 0)):
            return True
    return False


def installed_old_version() -> str | None:
    """The version of this interpreter's Locust, if it is too old. It may not even import."""
    from importlib.metadata import distributions

    versions = [it.version for it in distributions() if name_of(it.metadata["Name"] or "") in LOCUST]
    return next((version for version in versions[:1] if minor_version(version) < OLDEST), None)


def packages_of_project(requirements: Requirements | None) -> list[str]:
    """A file that lists Locust describes the test. Otherwise, a virtual environment does, for example Poetry's."""
    lines = logical_lines(requirements.lines if requirements else [])
    if sys.prefix == sys.base_prefix or any(name_of(line) in LOCUST for line in lines):
        return lines
    return sorted(installed_packages())


def installed_packages() -> Iterator[str]:
    from importlib.metadata import distributions

    for distribution in distributions():
        name = distribution.metadata["Name"]
        origin = json.loads(distribution.read_text("direct_url.json") or "{}")
        if vcs := origin.get("vcs_info"):
            yield f"{name} @ {vcs['vcs']}+{origin['url']}@{vcs['commit_id']}"
        elif origin.get("dir_info", {}).get("editable"):
            yield f"-e {origin['url']}"
        elif origin:
            yield f"{name} @ {origin['url']}"
        elif name and name != "pip":
            yield f"{name}=={distribution.version}"


def choices(lines: list[str]) -> list[Choice]:
    """Replaces Locust in the lines. A second choice also lifts the pins of Locust's dependencies."""
    supported = "locust>={}.{},<{}.{}".format(*OLDEST, NEWEST[0], NEWEST[1] + 1)
    others = [line for line in lines if name_of(line) not in LOCUST]
    pinned = [line for line in others if name_of(line) in DEPENDENCIES_OF_LOCUST and line != without_version(line)]

    strict = Choice("\n".join([*others, supported]), [])
    loosened = [without_version(line) if line in pinned else line for line in others]
    return [strict, Choice("\n".join([*loosened, supported]), pinned)] if pinned else [strict]


def first_that_works(candidates: list[Choice], install: Callable[[str], Result]) -> Result:
    choice, *later = candidates
    if choice.lifted_pins:
        names = ", ".join(map(name_of, choice.lifted_pins))
        print(f"also upgrading Locust's dependencies: {names}", file=sys.stderr, flush=True)

    try:
        return install(choice.text)
    except Refusal:
        if not later:
            raise
    return first_that_works(later, install)


def logical_lines(lines: list[str]) -> list[str]:
    """Joins continued lines, and drops hashes: an installer wants them for all packages or for none."""
    text = re.sub(r"\s*--hash[= ]\S+|--require-hashes", "", "\n".join(lines).replace("\\\n", " "))
    return [line.strip() for line in text.splitlines() if line.strip()]


def name_of(line: str) -> str:
    found = NAME.match(line)
    return re.sub(r"[-_.]+", "-", found[1]).lower() if found else ""


def without_version(line: str) -> str:
    requirement, separator, marker = line.partition(";")
    return re.split(r"\s*[=<>~!@]", requirement)[0] + separator + marker
