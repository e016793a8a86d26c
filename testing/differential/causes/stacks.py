"""Two applications, each with its database and its stock exporters."""

import json
import os
import shutil
import signal
import sys
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path

from ..daemons import Program, free_port
from ..options import REPOSITORY
from ..processes import until
from ..reports import Json, Runner
from ..servers.programs import MariaDb, PostgreSql, SqlServer

APPLICATIONS = REPOSITORY / "testing/e2e/tests/servers"
PASSWORD = "s3cret/pass"


class ObservedPostgreSql(PostgreSql):
    settings = ("--shared_preload_libraries=pg_stat_statements", "--deadlock_timeout=1s")


class ObservedMariaDb(MariaDb):
    settings = ("--performance-schema=ON",)


class Stack(ABC):
    """`plant` has the environment variables of the application, and the settings of the programs around it."""

    database: SqlServer
    target: str

    def __init__(self, runner: Runner, plant: Mapping[str, object]) -> None:
        self.directory = runner.directory
        self.plant = plant
        self.programs: list[Program] = []
        self.endpoints: dict[str, str] = {}

        (self.directory / "database").mkdir()
        self.directory.chmod(0o755)
        self.launch(Runner(runner.hyperscale, self.directory / "database"))
        if "SQL" in plant:
            self.database.ask(str(plant["SQL"]))
        self.add_exporter("host", "prometheus-node-exporter")
        for url in self.endpoints.values():
            until(f"{url} responds", lambda url=url: urllib.request.urlopen(url, timeout=5).read())  # type: ignore[misc]

    @abstractmethod
    def launch(self, database_runner: Runner) -> None:
        """Starts the database, the application, and their exporters."""

    @property
    def monitor_url(self) -> str:
        """The URL of a user who may only read the database's statistics."""
        scheme, _, rest = self.database.url().partition("://")
        return f"{scheme}://monitor:${{secrets.PASSWORD}}@{rest.partition('@')[2]}"

    def start(self, name: str, *command: object, **variables: object) -> None:
        (self.directory / name).mkdir(exist_ok=True)
        self.programs.append(Program(self.directory / name, *command, user=None, **variables))

    def add_exporter(self, name: str, *command: object, **variables: object) -> None:
        address = f"127.0.0.1:{free_port()}"
        self.start(name, *command, f"--web.listen-address={address}", **variables)
        self.endpoints[name] = f"http://{address}/metrics"

    def observe(self) -> Json:
        """The key `observe` of a test."""
        scrape = [{"name": name, "url": url} for name, url in self.endpoints.items()]
        database = {"name": "db", "url": self.monitor_url}
        if not self.plant.get("PROMETHEUS"):
            return {"scrape": scrape, "database": database}

        targets = [
            {"targets": [url.split("/")[2]], "labels": {"instance": name}} for name, url in self.endpoints.items()
        ]
        jobs = [{"job_name": "stack", "scrape_interval": "2s", "static_configs": targets}]
        (self.directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": jobs}))
        address = f"127.0.0.1:{free_port()}"
        self.start("prometheus", "prometheus", "--config.file=../prometheus.yml", "--storage.tsdb.path=data",
                   f"--web.listen-address={address}")  # fmt: skip

        query = f"http://{address}/api/v1/query?query=count_over_time(up[1m])%3E1"
        until("Prometheus has scraped", lambda: json.load(urllib.request.urlopen(query, timeout=5))["data"]["result"])
        queries = {"targets_up": "sum(up)"}
        return {
            "prometheus": {"url": f"http://{address}", "select": '{job="stack"}', "queries": queries, "every": "2s"}
        }

    def stop(self) -> None:
        for program in reversed(self.programs):
            # The signal lets gunicorn and nginx end their workers at once.
            program.stop(signal.SIGINT)
        self.database.stop()
        shutil.rmtree(self.directory / "database")


class Bookshop(Stack):
    """Flask on gunicorn behind nginx, with PostgreSQL and a payment service."""

    def launch(self, database_runner: Runner) -> None:
        self.database = ObservedPostgreSql(database_runner)
        self.database.ask(f"""
            CREATE EXTENSION pg_stat_statements;
            CREATE USER monitor PASSWORD '{PASSWORD}' IN ROLE pg_read_all_stats;
            CREATE TABLE books AS SELECT id, 'Book ' || id AS title, 1000000 AS copies FROM generate_series(1, 5000) id;
            ALTER TABLE books ADD PRIMARY KEY (id);
            CREATE TABLE ratings AS SELECT id, id % 5000 AS book, id % 5000 AS unindexed_book
                FROM generate_series(1, 750000) id;
            CREATE INDEX ON ratings (book);
            ANALYZE""")
        database_url = self.database.url() + "?sslmode=disable"

        bank, app, proxy = free_port(), free_port(), free_port()
        self.start("bank", sys.executable, APPLICATIONS / "bank.py", bank, self.plant.get("TELLERS", 100))
        gunicorn = f"gunicorn --bind 127.0.0.1:{app} --threads {self.plant.get('THREADS', 60)} bookshop:app".split()
        variables = {"DATABASE": database_url, "BANK": f"http://127.0.0.1:{bank}/", "PYTHONPATH": APPLICATIONS}
        self.start("app", *gunicorn, **variables, **self.plant)
        self.endpoints["app"] = f"http://127.0.0.1:{app}/metrics"

        self.start_nginx(proxy, app)
        self.target = f"http://127.0.0.1:{proxy}"
        self.add_exporter("nginx", "prometheus-nginx-exporter", f"--nginx.scrape-uri={self.target}/status")
        self.add_exporter("postgres", "prometheus-postgres-exporter", DATA_SOURCE_NAME=database_url)

    def start_nginx(self, port: int, upstream: int) -> None:
        paths = " ".join(f"{kind}_temp_path tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        configuration = Path(self.directory / "nginx.conf")
        configuration.write_text(f"""
            daemon off; master_process off; pid pid; error_log stderr;
            events {{ worker_connections {self.plant.get("PROXY_CONNECTIONS", 1024)}; }}
            http {{
                access_log off; {paths}
                server {{
                    listen 127.0.0.1:{port};
                    location / {{ proxy_pass http://127.0.0.1:{upstream}; }}
                    location /status {{ stub_status; }}
                }}
            }}""")
        self.start("nginx", "nginx", "-p", ".", "-e", "stderr", "-c", configuration)
        until("nginx responds", lambda: urllib.request.urlopen(f"http://127.0.0.1:{port}/status", timeout=5).read())


class BoxOffice(Stack):
    """Node.js with MariaDB, beside an idle Redis."""

    def launch(self, database_runner: Runner) -> None:
        self.database = ObservedMariaDb(database_runner)
        self.database.ask(f"""
            CREATE USER monitor@'127.0.0.1' IDENTIFIED BY '{PASSWORD}';
            GRANT PROCESS ON *.* TO monitor@'127.0.0.1';
            GRANT SELECT ON performance_schema.* TO monitor@'127.0.0.1';
            CREATE TABLE shows (id INT PRIMARY KEY, seats INT) SELECT seq AS id, 1000000 AS seats FROM seq_1_to_5000;
            CREATE TABLE tickets (id INT PRIMARY KEY, show_id INT, unindexed_show INT, INDEX (show_id))
                SELECT seq AS id, seq % 5000 AS show_id, seq % 5000 AS unindexed_show FROM seq_1_to_150000""")

        app, redis = free_port(), free_port()
        variables = {"DATABASE": self.database.url(), "PORT": app, "NODE_PATH": REPOSITORY / ".ci/node/node_modules"}
        self.start("app", "node", APPLICATIONS / "box-office.cjs", **variables, **self.plant)
        self.target = f"http://127.0.0.1:{app}"
        self.endpoints["app"] = f"{self.target}/metrics"

        source = f"root@({self.database.address})/"
        self.add_exporter("mariadb", "prometheus-mysqld-exporter", DATA_SOURCE_NAME=source, HOME=os.devnull)
        self.start("redis", "redis-server", "--bind", "127.0.0.1", "--port", redis, "--save", "")
        self.add_exporter("redis", "prometheus-redis-exporter", f"--redis.addr=127.0.0.1:{redis}")

    @property
    def monitor_url(self) -> str:
        return super().monitor_url.removesuffix("/shop")
