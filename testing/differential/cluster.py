"""A gate with workers of one core on loopback. Each job runs on all workers."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

from .processes import GATE_HEADERS, GATE_VARIABLES, until

START_SECONDS = 60


@dataclass(frozen=True)
class Cluster:
    gate: str  # The address of the API.


@contextmanager
def cluster(program: str, folder: Path, workers: int = 2, python: str | None = None) -> Iterator[Cluster]:
    """Starts a cluster, which can run locustfiles if it has `python`. The nodes see none of the caller's variables."""
    env = {"PATH": os.defpath, "HOME": str(folder), **GATE_VARIABLES}
    if python:
        env.update(HYPERSCALE_ALLOW_PYTHON="true", HYPERSCALE_PYTHON=python)

    with ExitStack() as stack:

        def start(name: str, *words: str) -> Path:
            log = folder / f"{name}.log"
            file = stack.enter_context(log.open("w"))
            process = subprocess.Popen([program, *words], env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
            stack.callback(process.wait)
            stack.callback(process.kill)
            return log

        def announced(prefix: str) -> str:
            pattern = re.compile(rf"{prefix}([\d.:]+)[/\s]")
            return until("the gate has an address", lambda: pattern.search(log.read_text()), START_SECONDS)[1]

        def ready() -> str | None:
            with closing(HTTPConnection(api, timeout=START_SECONDS)) as connection:
                connection.request("GET", "/api/v1/datacenters", headers=GATE_HEADERS)
                response = connection.getresponse()
                datacenters = json.load(response) if response.status == 200 else []
            return api if sum(each["free_cores"] for each in datacenters if each["is_fresh"]) == workers else None

        addresses = ("--listen", "127.0.0.1:0", "--api", "127.0.0.1:0")
        data = folder / "data"
        log = start("gate", "serve", "--roles", "gate,manager", *addresses, "--data-dir", str(data), "--sizing", "all")
        nodes, api = announced("listening for nodes on "), announced("API on http://")
        certificates = str(data / "development-certificates/worker")
        names = [f"w{number}" for number in range(workers)]
        for name in names:
            start(name, "worker", "--join", nodes, "--certs", certificates, "--cores", "1", "--name", name)

        gate = until("the workers have joined", ready, START_SECONDS)
        yield Cluster(gate)
