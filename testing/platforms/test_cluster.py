"""The program as a client and as a worker of a cluster, whose other nodes may be built for another platform."""

import json
import re
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from .case import CANCELLED, SAVE_SUMMARY, SCRIPT_COUNTS, Case
from .program import LIMIT_SECONDS, Process, Program

TOKEN_LINE = re.compile(r"its token is in (.+)\n")


class Cluster(Case):
    def setUp(self) -> None:
        if self.cluster_program.is_for_windows:
            self.skipTest("the nodes need --linux-hyperscale")
        super().setUp()

        addresses = ("--listen", "127.0.0.1:0", "--api", "127.0.0.1:0")
        settings = ("--roles", "gate,manager", "--data-dir", "data", "--sizing", "all")
        self.gate = self.start_node(self.cluster_program, "serve", *addresses, *settings)
        self.api_address = self.announced_address("API on http://")
        self.variables["HYPERSCALE_GATE"] = self.api_address
        self.token_file = Path(self.gate.until("the token is written", lambda: TOKEN_LINE.search(self.gate.output))[1])
        self.add_worker(self.cluster_program, "native")

    def start_node(self, program: Program, *arguments: str) -> Process:
        node = Process(program.command(*arguments), self.folder, self.variables_for(program), terminal=None)
        self.addCleanup(node.kill)
        return node

    def announced_address(self, prefix: str) -> str:
        pattern = re.compile(rf"{prefix}([\d.:]+)[/\s]")
        return self.gate.until("the gate listens", lambda: pattern.search(self.gate.output))[1]

    def free_cores(self) -> int:
        with closing(HTTPConnection(self.api_address, timeout=LIMIT_SECONDS)) as connection:
            headers = {"authorization": f"Bearer {self.token_file.read_text().strip()}"}
            connection.request("GET", "/api/v1/datacenters", headers=headers)
            response = connection.getresponse()
            datacenters = json.load(response) if response.status == 200 else []  # The gate may still be starting.
        return sum(int(datacenter["free_cores"]) for datacenter in datacenters if datacenter["is_fresh"])

    def add_worker(self, program: Program, name: str) -> None:
        cores_before = self.free_cores()
        manager = self.announced_address("listening for nodes on ")
        settings = ("--certs", "data/development-certificates/worker", "--cores", "1", "--name", name)
        worker = self.start_node(program, "worker", "--join", manager, *settings)
        worker.until("the worker joins", lambda: self.free_cores() > cores_before)

    def test_a_submitted_script_brings_its_modules_and_data(self) -> None:
        job = self.hyperscale("submit", self.write_script()).stdout.strip()

        self.hyperscale("watch", job)
        self.hyperscale("results", job, *SAVE_SUMMARY)

        self.assertEqual(self.target.counts(), SCRIPT_COUNTS)
        self.assert_summary_matches_target()
        self.assertEqual([(row["job"], row["state"]["status"]) for row in self.query("jobs")], [(job, "completed")])
        self.assertEqual([run["job"] for run in self.query("history")], [job])

    def test_a_submitted_script_brings_a_file_from_an_absolute_path(self) -> None:
        script = self.write_script(csv_path=self.program.spell(self.folder / "my café/test data/users.csv"))

        self.hyperscale("submit", script, "--watch", *SAVE_SUMMARY)

        self.assertEqual(self.target.counts(), SCRIPT_COUNTS)
        self.assert_summary_matches_target()

    def test_a_client_pauses_scales_and_cancels_a_job(self) -> None:
        job = self.hyperscale("submit", self.write_test("duration: 5m")).stdout.strip()
        watcher = self.start("watch", job, *SAVE_SUMMARY)
        self.await_load(watcher)

        self.hyperscale("jobs", "pause", job)
        watcher.until("the job is paused", lambda: self.query("status", job).get("paused"))
        self.hyperscale("jobs", "resume", job)
        self.hyperscale("jobs", "scale", job, "shop=1")
        self.await_load(watcher)
        self.hyperscale("cancel", job)

        watcher.expect_exit(CANCELLED)
        self.assert_summary_matches_target()

    def test_a_client_shows_the_cluster(self) -> None:
        nodes = self.query("nodes")
        status = self.hyperscale("cluster", "status")

        workers = [node for node in nodes if node["role"] == "worker"]
        self.assertEqual([worker["name"] for worker in workers], ["native"])
        self.assertIn(workers[0]["datacenter"], status.stdout)

    def test_a_worker_shares_a_job_with_a_native_worker(self) -> None:
        if self.program.is_for_windows:
            self.skipTest("Windows cannot run a worker")
        self.add_worker(self.program, "tested")

        self.hyperscale("submit", self.write_script(), "--workers", "2", "--watch", *SAVE_SUMMARY)

        requests = {worker["name"]: worker["requests"] for worker in self.summary()["workers"]}
        self.assertEqual(requests, {"native": 6, "tested": 6})
        self.assertEqual(self.target.counts(), SCRIPT_COUNTS)
        self.assert_summary_matches_target()
