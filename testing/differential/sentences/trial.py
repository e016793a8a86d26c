"""Runs the test of a case against its target, and saves what both have recorded."""

import asyncio
import json
import pprint
import shlex
from dataclasses import asdict, dataclass
from pathlib import Path

from ..processes import Ending, start_in
from .case import Case
from .languages import write_test
from .log import Log
from .target import METRICS_PATH, Target

RUN_LIMIT = 90
# The target needs a moment to see that the last connections were closed.
CLOSING_SECONDS = 0.2


@dataclass(frozen=True)
class Trial:
    ending: Ending
    log: Log


async def run_trial(hyperscale: str, python: str, case: Case, folder: Path) -> Trial:
    target = Target(case)
    server = await asyncio.start_server(target.serve, "127.0.0.1", 0, backlog=1024)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    heartbeat = asyncio.create_task(target.record_stalls())

    test = write_test(case, url)
    (folder / test.file_name).write_text(test.text)
    scrape = [f"--scrape={url}/{METRICS_PATH}"] if case.is_scraped else []
    # Without `--force`, a request that checks the target would come before the load, and shift the times of the log.
    command = [hyperscale, "run", test.file_name, "--force", "--out", "json=summary.json", *scrape, *test.flags]
    process = start_in(folder, command, {"HYPERSCALE_PYTHON": python})
    ending = await asyncio.to_thread(process.wait, RUN_LIMIT)

    await asyncio.sleep(CLOSING_SECONDS)
    heartbeat.cancel()
    server.close()

    (folder / "case.txt").write_text(pprint.pformat(case, width=120))
    (folder / "output.txt").write_text(f"{shlex.join(command)}\n{ending.output}\n", encoding="utf-8")
    (folder / "log.json").write_text(json.dumps(asdict(target.log)))
    return Trial(ending, target.log)
