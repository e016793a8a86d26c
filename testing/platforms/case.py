"""What each test starts with: a folder, a target, and an environment without the user's settings."""

from __future__ import annotations

import json
import os
import tempfile
import textwrap
import unittest
from pathlib import Path
from typing import Any, ClassVar

from .program import Process, Program
from .target import Target

THRESHOLD_FAILED = 99
INVALID = 104
CANCELLED = 105
NO_RESPONSE = 114

SAVE_SUMMARY = ("--out", "json=summary.json")
USERS = ("ann", "ben", "zoë")
USERS_CSV = "id,name\n" + "".join(f"{number},{name}\n" for number, name in enumerate(USERS))
# Each of the script's four VUs sends each row once.
SCRIPT_COUNTS = {f"/users/{name}": 4 for name in USERS}


def is_user_setting(variable: str) -> bool:
    name = variable.upper()
    return name in ("CI", "HOME") or name.startswith(("HYPERSCALE_", "K6_", "XDG_")) or name.endswith("_PROXY")


class Case(unittest.TestCase):
    program: ClassVar[Program]
    cluster_program: ClassVar[Program]

    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory(prefix="hyperscale platforms ")
        self.addCleanup(directory.cleanup)
        self.folder = Path(directory.name).resolve()

        self.target = Target()
        self.addCleanup(self.target.close)
        self.variables = self.variables_for(self.program)

    def variables_for(self, program: Program) -> dict[str, str]:
        variables = {name: value for name, value in os.environ.items() if not is_user_setting(name)}
        homes = ["USERPROFILE", "APPDATA", "LOCALAPPDATA"] if program.is_for_windows else ["HOME"]
        # Wine replaces the Windows variables with folders of its prefix, which all tests would share.
        for name in [*homes, "XDG_STATE_HOME"]:
            variables[name] = program.spell(self.folder)
        return {**variables, "NO_COLOR": "1"}

    def write(self, name: str, text: str) -> str:
        """Writes a file with CRLF, and returns its absolute path for the program's command line."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(textwrap.dedent(text).lstrip("\n").replace("\n", "\r\n").encode())
        return self.program.spell(path)

    def read(self, name: str) -> str:
        return (self.folder / name).read_text("utf-8")

    def summary(self) -> Any:
        return json.loads(self.read("summary.json"))

    def start(self, *arguments: str, terminal: int | None = None) -> Process:
        process = Process(self.program.command(*arguments), self.folder, self.variables, terminal)
        self.addCleanup(process.kill)
        return process

    def hyperscale(self, *arguments: str, code: int = 0) -> Process:
        return self.start(*arguments).expect_exit(code)

    def query(self, *arguments: str) -> Any:
        return json.loads(self.hyperscale(*arguments, "--output", "json").stdout)

    def await_load(self, process: Process) -> None:
        before = len(self.target.paths)
        process.until("requests arrive", lambda: len(self.target.paths) >= before + 5)

    def assert_summary_matches_target(self) -> None:
        summary = self.summary()
        self.assertGreater(len(self.target.paths), 0, summary)
        self.assertEqual(summary["totals"]["requests"], len(self.target.paths), summary)
        self.assertEqual(summary["totals"]["failed"], 0, summary)

    def write_test(self, length: str = "iterations: 3") -> str:
        return self.write(
            "test.yaml",
            f"""
            name: orders
            target: {self.target.url}
            workflows:
              shop:
                load:
                  vus: 2
                  {length}
                steps:
                  - name: place order
                    post: /orders
                  - pause: 200ms
            """,
        )

    def write_script(self, csv_path: str = "../test data/users.csv") -> str:
        """Writes a k6 script that reaches one module by two paths, and fails if that loads the module twice."""
        self.write("my café/test data/users.csv", USERS_CSV)
        self.write("my café/shared code/state.ts", "export const state: { calls: number } = { calls: 0 };\n")
        self.write(
            "my café/shared code/api.js",
            f"""
            import http from 'k6/http';
            import {{ state }} from './state.ts';

            export function visit(name) {{
              state.calls += 1;
              return http.post('{self.target.url}/users/' + encodeURIComponent(name), 'hello');
            }}
            """,
        )
        script = """
            import { check, sleep } from 'k6';
            import { SharedArray } from 'k6/data';
            import papa from 'https://jslib.k6.io/papaparse/5.1.1/index.js'; // It is built in.
            import { visit } from '../shared code/api.js';
            import { state } from '../shared code/state.ts';

            const users = new SharedArray('users', () => papa.parse(open(CSV_PATH), { header: true }).data);

            export const options = {
              scenarios: { visits: { executor: 'per-vu-iterations', vus: 4, iterations: 3 } },
              thresholds: { checks: ['rate==1'] },
            };

            export default function () {
              const name = users[__ITER].name;
              check(visit(name), {
                'echoes the path': (response) => response.json('path') === '/users/' + name,
                'shares the module': () => state.calls === __ITER + 1,
              });
              sleep(0.1);
            }
            """
        return self.write("my café/load tests/script.js", script.replace("CSV_PATH", json.dumps(csv_path)))
