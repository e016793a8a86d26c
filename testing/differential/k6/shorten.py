"""Prepares a script of a folder for a short run. The folder must be a disposable view."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from .tools import HOME

RELATIVE_IMPORT = re.compile(r"""(?:from|import|require\()\s*['"](\.\.?/[^'"\n]*)['"]""")
K6_IMPORT = re.compile(r"""(from\s*|require\(\s*)['"]k6['"]""")
ENDINGS = ("", ".js", ".ts", "/index.js", "/index.ts")
HELPERS = json.dumps(str(HOME / "files/short.js"))
OWN_LOAD = json.dumps(str(HOME / "files/own-load.js"))
SHORT_K6 = f"""\
import * as k6 from 'k6';
import {{ shortSleep }} from {HELPERS};
export const {{ check, fail, group, randomSeed }} = k6;
export const sleep = (seconds) => k6.sleep(shortSleep(seconds));
export default {{ check, fail, group, randomSeed, sleep }};
"""
PRELUDE = f"import {{ random }} from {HELPERS};\nglobalThis.repeatableRandom = random;\n"


@dataclass(frozen=True)
class Prepared:
    script: Path
    report: Path
    overlaps_requests: bool
    keeps_executors: bool


def read(path: Path) -> str:
    return path.read_bytes().decode(errors="surrogateescape")


def sources(entry: Path, folder: Path) -> list[Path]:
    """Files outside of the folder are left out, because changes to them would be permanent."""
    found = [entry]
    for path in found:
        for name in RELATIVE_IMPORT.findall(read(path)):
            candidates = (Path(f"{path.parent / name}{ending}").resolve() for ending in ENDINGS)
            file = next((each for each in candidates if each.is_file()), None)
            if file and file.is_relative_to(folder) and file not in found:
                found.append(file)
    return found


def prepare(entry: Path, folder: Path, scratch: Path, vus: int, *, keeps_executors: bool) -> Prepared:
    short_k6, prelude, report = scratch / "k6.js", scratch / "prelude.js", scratch / "report.json"
    short_k6.write_text(SHORT_K6)
    prelude.write_text(PRELUDE)
    overlaps_requests = vus > 1
    for path in sources(entry, folder):
        text = K6_IMPORT.sub(lambda match: match[1] + json.dumps(str(short_k6)), read(path))
        # Changing the text leaves the builtins alone, as most scripts do.
        text = re.sub(r"(?<![\w.])Math\.random\(", "repeatableRandom(", text)
        path.write_bytes(text.encode(errors="surrogateescape"))
        overlaps_requests |= bool(re.search(r"batch\(|asyncRequest\(|new WebSocket\(", text, re.IGNORECASE))
    name = json.dumps(f"./{entry.name}")
    script = entry.with_name(f"{entry.name}.short.js")
    script.unlink(missing_ok=True)
    load = f"export default script.default;\nexport const options = shorten(script.options, {vus});\n"
    if keeps_executors:
        load = (
            f"import {{ iterate, ownScenarios }} from {OWN_LOAD};\n"
            f"export default (data) => iterate(script, {vus}, data);\n"
            f"export const options = shorten(script.options, {vus}, ownScenarios(script.options, {vus}));\n"
        )
    script.write_text(
        f"import {json.dumps(str(prelude))};\n"
        f"import {{ report, shorten }} from {HELPERS};\n"
        f"import * as script from {name};\n"
        f"export * from {name};\n"
        f"{load}"
        "export async function handleSummary(data) {\n"
        f"  return {{ {json.dumps(str(report))}: await report(script, data) }};\n"
        "}\n"
    )
    return Prepared(script, report, overlaps_requests, keeps_executors)
