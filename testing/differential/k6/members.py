"""The command `members`."""

import json
import tomllib
from typing import Any

from ..differences import Difference, Facts, differences
from ..intended import IntendedDifferences
from ..processes import CannotCompare
from .tools import HOME, Tool, Tools
from .trial import Bench, bench

UNAVAILABLE = "cannot be created"


def script(subject: dict[str, Any]) -> str:
    modules: dict[str, str] = subject.get("modules", {})
    objects: dict[str, str] = dict(subject.get("objects", {}))
    for name, module in modules.items():
        objects |= {f"{module} (default)": name, f"{module} (names)": f"{name}_all"}
    imports = "".join(f"import {n} from '{m}';\nimport * as {n}_all from '{m}';\n" for n, m in modules.items())
    listings = "".join(
        f"try {{ found[{name!r}] = members({code}); }} catch {{ found[{name!r}] = {UNAVAILABLE!r}; }}\n"
        for name, code in objects.items()
    )
    return (
        f"import client from 'k6/http';\nimport {{ members }} from './members.js';\n{imports}"
        f"const U = __ENV.SERVER, WS = U.replace('http', 'ws');\n{subject.get('init', '')}\n"
        f"export default async function () {{\nconst found = {{}};\n{subject.get('prepare', '')}\n{listings}"
        "client.post(`${U}/members`, JSON.stringify(found));\n}\n"
    )


def listed(place: Bench, tool: Tool, name: str, subject: dict[str, Any]) -> Facts:
    run = place.run(tool, script(subject))
    body = next((request.body for request in run.requests if request.target == "/members"), None)
    if body is None:
        return {f"[{name}]": f"exit code {run.ending.code}: {' '.join(run.ending.stderr.split())[:250]}"}
    facts = {f"[{name}]": "runs"}
    for owner, members in json.loads(body).items():
        facts[owner] = members if members == UNAVAILABLE else "exists"
        if members != UNAVAILABLE:
            facts |= {f"{owner}.{member}": members[member] for member in sorted(members)}
    return facts


def report(found: list[Difference]) -> None:
    """Prints members together if they differ in the same way on the same objects."""
    owners: dict[tuple[str, str, str], list[str]] = {}
    for difference in found:
        owner, _, member = difference.place.rpartition(".")
        owners.setdefault((member, difference.reference, difference.ours), []).append(owner or "script")
    alike: dict[tuple[str, str, str], list[str]] = {}
    for (member, k6, ours), names in owners.items():
        more = f", and {len(names) - 6} more" if len(names) > 6 else ""
        alike.setdefault((", ".join(names[:6]) + more, k6, ours), []).append(member)
    for (listing, k6, ours), members in alike.items():
        print(f"{listing}: {' '.join(members)}\n    k6: {k6}; ours: {ours}")


def run(tools: Tools) -> bool:
    subjects = tomllib.loads((HOME / "members.toml").read_text(encoding="utf-8"))
    table, count, unequal = IntendedDifferences("k6 members"), 0, []
    with bench() as place:
        for name, subject in subjects.items():
            k6, ours = (listed(place, tool, name, subject) for tool in (tools.k6, tools.ours))
            if k6[f"[{name}]"] != "runs" or UNAVAILABLE in k6.values():
                failed = [key for key in k6 if k6[key] == UNAVAILABLE] or k6
                raise CannotCompare(f"k6 cannot list the members of {name}: {failed}")
            count += sum(", " in description for description in k6.values())
            found = differences(k6, ours, lambda _: "")
            unequal += table.unexplained(found if ours[f"[{name}]"] == "runs" else found[:1])
    report(unequal)
    table.report(with_unused=True)
    print(f"{count} members in k6, {len(unequal)} differences")
    return not unequal
