"""The command `modules`."""

import json
from collections.abc import Sequence
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..differences import Facts, differences
from ..intended import IntendedDifferences
from ..recording import RecordingServer, Response
from .facts import flatten
from .module_cases import Graph
from .tools import RUN, Tool, Tools

LIMIT_SECONDS = 60
# Each tool finds some mistakes while it reads the script, and others while it runs the init code.
REFUSALS = (107, 255)
# Otherwise, k6 first analyzes the script, and refuses even a `require()` whose exception the script catches.
WITHOUT_ANALYSIS = {"K6_AUTO_EXTENSION_RESOLUTION": "false", "K6_BINARY_PROVISIONING": "false"}


def observe(tool: Tool, folder: Path) -> Facts:
    with RecordingServer(lambda _request, _connection: Response(200)) as server:
        ending = tool.call([*RUN, "-e", f"U={server.url}", "main.js"], folder, folder, WITHOUT_ANALYSIS, LIMIT_SECONDS)
        server.wait_until_idle()
        reports = [json.loads(request.body) for request in server.take()]
    return {"exit code": "refused" if ending.code in REFUSALS else str(ending.code)} | flatten("reports", reports)


def run(tools: Tools, seeds: Sequence[int], at_once: int) -> bool:
    table = IntendedDifferences("k6 modules")
    campaign = Campaign()

    def examine(seed: int, folder: Path) -> CaseResult:
        graph = Graph(seed)
        files = graph.files()
        (folder / "lib").mkdir()
        for path, text in files.items():
            (folder / path).write_text(text, encoding="utf-8")

        k6, ours = (observe(tool, folder) for tool in (tools.k6, tools.ours))
        unexplained = table.unexplained(differences(k6, ours, lambda _: "".join(files.values())))

        result = CaseResult([f"mistake: {graph.mistake}", *map(str, unexplained[:3])] if unexplained else [])
        result.counts["refused"] = int(k6["exit code"] == "refused")
        return result

    campaign.run(seeds, examine, at_once)
    table.report(with_unused=False)
    return campaign.finish({"refused": "cases that k6 refuses"})
