"""A target that publishes its own metrics, and the programs that collect them."""

import json
import threading
import time
import urllib.request
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from ..daemons import Program, free_port
from ..processes import until
from ..reports import Json

NEVER = float("inf")


@dataclass(frozen=True)
class Fate:
    """The seconds after the first request of the load at which something happens to a target."""

    # Its queue and its CPU fill up, and stay full.
    full_from: float = NEVER
    # Its metrics have the status 503.
    down_from: float = NEVER
    # Its metrics lack the queue.
    silent_from: float = NEVER


class Target(ThreadingHTTPServer):
    """`/metrics` describes a process, and `/host` an idle host."""

    def __init__(self, fate: Fate) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.fate = fate
        self.started = time.monotonic()
        self.loaded_at: float | None = None
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def respond(self, path: str) -> tuple[int, str]:
        now = time.monotonic()
        alive = now - self.started
        if path == "/host":
            return 200, "".join(
                f'node_cpu_seconds_total{{mode="{mode}"}} {part * alive}\n'
                for mode, part in (("idle", 0.9), ("user", 0.1))
            )
        if path != "/metrics":
            self.loaded_at = self.loaded_at or now
            return 200, "ok"

        loaded = now - (self.loaded_at or NEVER)
        full = max(0.0, loaded - self.fate.full_from)
        body = f"python_info 1\nprocess_cpu_seconds_total {0.05 * alive + 0.95 * full}\n"
        if loaded < self.fate.silent_from:
            body += f"orders_waiting {5000 if full else 0}\n"
        return 200 if loaded < self.fate.down_from else 503, body


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1
    server: Target

    def do_GET(self) -> None:
        status, body = self.server.respond(self.path)
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


def start_collector(folder: Path, program: str, jobs: list[Json]) -> tuple[Program, str]:
    """Starts Prometheus or VictoriaMetrics, and returns its URL once it has scraped every target."""
    (folder / "scrapes.yml").write_text(json.dumps({"scrape_configs": jobs}))
    address = f"127.0.0.1:{free_port()}"
    flags = {
        "prometheus": f"--config.file=scrapes.yml --storage.tsdb.path=data --web.listen-address={address}",
        "victoria-metrics": f"-promscrape.config=scrapes.yml -storageDataPath=data -httpListenAddr={address}",
    }
    collector = Program(folder, program, *flags[program].split())

    def has_scraped() -> bool:
        with urllib.request.urlopen(f"http://{address}/api/v1/query?nocache=1&query=up", timeout=5) as response:
            return len(json.load(response)["data"]["result"]) == len(jobs)

    until(f"{program} has scraped", has_scraped)
    return collector, f"http://{address}"
