"""A gate with two workers of one core on loopback. Each job runs on both."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from .processes import until

WORKERS = 2
START_SECONDS = 60


@contextmanager
def cluster(program: str, folder: Path) -> Iterator[str]:
    """Yields the address of the gate. The nodes see none of the caller's variables."""
    env = {"PATH": os.defpath, "HOME": str(folder)}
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
                connection.request("GET", "/api/v1/datacenters")
                response = connection.getresponse()
                datacenters = json.load(response) if response.status == 200 else []
            return api if sum(each["free_cores"] for each in datacenters if each["is_fresh"]) == WORKERS else None

        addresses = ("--listen", "127.0.0.1:0", "--api", "127.0.0.1:0")
        data = folder / "data"
        log = start("gate", "serve", "--roles", "gate,manager", *addresses, "--data-dir", str(data), "--sizing", "all")
        nodes, api = announced("listening for nodes on "), announced("API on http://")
        certificates = str(data / "development-certificates/worker")
        for number in range(WORKERS):
            name = f"w{number}"
            start(name, "worker", "--join", nodes, "--certs", certificates, "--cores", "1", "--name", name)
        yield until("the workers have joined", ready, START_SECONDS)
