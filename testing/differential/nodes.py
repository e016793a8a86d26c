"""The cluster of one case, with a process for each node, so that any node can fail and restart."""

import json
import signal
import threading
from contextlib import ExitStack
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any, ClassVar
from urllib.request import Request, urlopen

from .cluster import START_SECONDS
from .daemons import Program, free_port
from .options import program_path
from .processes import GATE_HEADERS, GATE_VARIABLES, output_of, until

LEASE_SECONDS = 5
SHORT_LEASE = (f"--execution-lease={LEASE_SECONDS}s", "--renewal=500ms", "--leader-lease=1s")


class Python(StrEnum):
    USABLE = "with Python"
    MISSING = "without Python"
    FORBIDDEN = "without --allow-python"


class Role(StrEnum):
    WORKER = "worker"
    MANAGER = "manager"
    GATE = "gate"


@dataclass(frozen=True)
class Worker:
    name: str
    datacenter: str
    cores: int
    python: Python = Python.USABLE


@dataclass(frozen=True)
class Topology:
    datacenters: tuple[str, ...]  # The gates are in the first one.
    workers: tuple[Worker, ...]
    replicated: frozenset[Role]  # The roles with three voters in the first datacenter. All other groups have one.
    needs_lease: bool = False  # No node can prove a worker's death, as if each had its own machine.


class Nodes(ExitStack):
    """Each node has a folder with its log and its data. Leaving the context kills all nodes."""

    # The port of a node that is down looks free, but no other case may take it.
    reserved_ports: ClassVar[set[int]] = set()
    ports_lock = threading.Lock()

    def __init__(self, topology: Topology, hyperscale: str, python: str, folder: Path) -> None:
        super().__init__()
        self.topology = topology
        self.hyperscale = hyperscale
        self.python = python
        self.folder = folder
        self.programs: dict[str, Program] = {}
        self.api_addresses: dict[str, str] = {}  # By the name of the gate.

    def start(self) -> None:
        output_of(self.hyperscale, "cert", "init", "--out=ca", cwd=self.folder)
        joins = [flag for name in self.topology.datacenters for flag in self.start_datacenter(name)]

        addresses = self.voter_addresses(Role.GATE, self.topology.datacenters[0])
        gates = [f"--gates={address}" for address in addresses]
        for number, address in enumerate(addresses):
            name = f"gate-{number}"
            self.api_addresses[name] = self.reserve_address()
            flags = [f"--listen={address}", f"--api={self.api_addresses[name]}", "--api-rate=100", *gates, *joins]
            self.start_node(Role.GATE, name, self.topology.datacenters[0], flags, **GATE_VARIABLES)

        until("the cluster is ready", self.is_ready, START_SECONDS)

    def start_datacenter(self, datacenter: str) -> list[str]:
        """Returns the flags with which a node joins it."""
        identity = ("--roles=gate,manager,worker", f"--datacenter={datacenter}")
        output_of(self.hyperscale, "cert", "node", "--ca=ca", f"--out=certs-{datacenter}", *identity, cwd=self.folder)

        addresses = self.voter_addresses(Role.MANAGER, datacenter)
        peers = [f"--peers={address}" for address in addresses]
        for number, address in enumerate(addresses):
            self.start_node(Role.MANAGER, f"{datacenter}-manager-{number}", datacenter, [f"--listen={address}", *peers])

        joins = [f"--join={address}" for address in addresses]
        for worker in self.topology.workers:
            if worker.datacenter == datacenter:
                self.start_worker(worker, joins)
        return joins

    def start_worker(self, worker: Worker, joins: list[str]) -> None:
        flags = [f"--cores={worker.cores}", *joins]
        if worker.python != Python.FORBIDDEN:
            flags.append("--allow-python")

        variables = {"HYPERSCALE_PYTHON": self.python}
        if worker.python == Python.MISSING:
            variables = {"PATH": "/nonexistent", "VIRTUAL_ENV": ""}
        self.start_node(Role.WORKER, worker.name, worker.datacenter, flags, **variables)

    def start_node(self, role: Role, name: str, datacenter: str, flags: list[str], **variables: str) -> None:
        home = self.folder / name
        home.mkdir()
        # Linux divides CPU time among sessions first. In a shared session, starting nodes would delay all targets.
        command = [program_path("setsid"), self.hyperscale, role, f"--name={name}", f"--datacenter={datacenter}"]
        command += [f"--certs=../certs-{datacenter}", "--data-dir=data", "--log=info", *flags]

        # A node can prove the death of a worker only if they share their temporary directory.
        temporary = self.folder
        if self.topology.needs_lease:
            temporary = home
            command += SHORT_LEASE

        self.programs[name] = Program(home, *command, HOME=home, TMPDIR=temporary, **variables)
        self.callback(self.programs[name].stop, signal.SIGKILL)

    def voter_addresses(self, role: Role, datacenter: str) -> list[str]:
        is_replicated = role in self.topology.replicated and datacenter == self.topology.datacenters[0]
        return [self.reserve_address() for _ in range(3 if is_replicated else 1)]

    def reserve_address(self) -> str:
        with self.ports_lock:
            port = free_port()
            while port in self.reserved_ports:
                port = free_port()
            self.reserved_ports.add(port)

        self.callback(self.reserved_ports.remove, port)
        return f"127.0.0.1:{port}"

    def is_ready(self) -> bool:
        for gate in self.api_addresses:
            cluster = self.get("cluster", gate)
            datacenters = [each for each in cluster["datacenters"] if each["is_fresh"] and each["health"] == "healthy"]
            workers = sum(datacenter["workers"] for datacenter in datacenters)
            managers = sum(len(datacenter["reached"]) for datacenter in datacenters)
            gates = sum(each["has_session"] for each in cluster["gates"])
            if workers + managers + gates < len(self.programs):
                return False
        return True

    def is_running(self, name: str) -> bool:
        return self.programs[name].process.poll() is None

    def worker_pids(self) -> dict[str, int]:
        return {worker.name: self.programs[worker.name].process.pid for worker in self.topology.workers}

    def get(self, route: str, gate: str | None = None) -> Any:
        """Reads from the API of `gate`, or of any gate that runs."""
        address = self.api_addresses[gate or max(self.api_addresses, key=self.is_running)]
        with urlopen(Request(f"http://{address}/api/v1/{route}", headers=GATE_HEADERS), timeout=10) as response:
            return json.load(response)

    def owning_gate(self) -> str:
        cluster = self.get("cluster")
        (owner,) = (each["gate"] for each in cluster["owners"] if each["live"] or each["ended"])
        return str(cluster["names"][owner])

    def leading_manager(self) -> str:
        cluster = self.get("cluster")
        leaders = {each["datacenter"]: each["leader"] for each in cluster["datacenters"]}
        return str(cluster["names"][leaders[self.topology.datacenters[0]]])
