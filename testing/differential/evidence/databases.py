"""What a test sees of a real database that has other tenants, or is out of connections."""

import json
import os
import signal
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from ..causes.stacks import ObservedPostgreSql
from ..daemons import Program, free_port
from ..processes import output_of, until
from ..reports import Json, Runner
from ..servers.programs import MariaDb, MySql, SqlServer
from .runs import FAILED, INCONCLUSIVE, run_test

TABLE = "CREATE TABLE {0} (id INT PRIMARY KEY, n INT); INSERT INTO {0} VALUES (1, 0)"


class ObservedMySql(MySql):
    settings = ("--performance-schema=ON",)


class MariaDbWithStatements(MariaDb):
    settings = (
        "--performance-schema=ON",
        "--performance-schema-consumer-events-statements-current=ON",
        "--performance-schema-instrument=wait/lock/metadata/sql/mdl=ON",
    )


class SmallMariaDb(MariaDb):
    settings = ("--max-connections=20",)


def workflow(url: str, vus: int, *queries: str, pause: str = "50ms") -> Json:
    steps: list[Json] = []
    for query in queries:
        steps += [{"sql": {"url": url, "query": query}}, {"pause": pause}]
    return {"load": {"vus": vus, "duration": "10s"}, "steps": steps}


def start_server(kind: type[SqlServer], hyperscale: str, folder: Path) -> SqlServer:
    (folder / "database").mkdir()
    folder.chmod(0o755)
    return kind(Runner(hyperscale, folder / "database"))


@dataclass(frozen=True)
class Locks:
    """A job holds a lock in the observed database, and more sessions queue in a second one."""

    kind: type[SqlServer]
    # The job begins, takes its lock, and releases it.
    job: tuple[str, str, str] = ("BEGIN", "SELECT n FROM stock FOR UPDATE", "COMMIT")

    def problems(self, hyperscale: str, folder: Path) -> list[str]:
        server = start_server(self.kind, hyperscale, folder)
        try:
            summary = self.run(server, hyperscale, folder)
        finally:
            server.stop()

        observed = json.dumps([summary.get("servers"), summary.get("findings")])
        first = next((cause["text"] for cause in summary.get("causes", [])), "")
        expected = (f"while it was idle after `{self.job[1]}`", "mostly in `UPDATE stock")
        problems = [f"the first cause lacks {words}: {first}" for words in expected if words not in first]
        problems += [f"a scrape had a problem: {problem}" for problem in summary.get("scrape_problems", [])]
        if "foreign_stock" in observed:
            problems.append(f"the other database shows: {observed}")
        if "information_schema" not in observed:
            problems.append(f"the application's query of its schema is missing: {observed}")
        return problems

    def run(self, server: SqlServer, hyperscale: str, folder: Path) -> Json:
        if server.scheme == "postgres":
            server.ask("CREATE EXTENSION pg_stat_statements")
        server.ask(TABLE.format("stock"))
        server.ask("CREATE DATABASE other")
        own = server.url()
        other = own.rpartition("/")[0] + "/other"

        if server.scheme == "postgres":
            output_of("psql", "-c", TABLE.format("foreign_stock"), f"{other}?sslmode=disable")
        else:
            server.ask(f"USE other; {TABLE.format('foreign_stock')}")

        workflows = {
            "job": workflow(own, 1, *self.job),
            "orders": workflow(own, 3, "UPDATE stock SET n = n + 1 WHERE id = 1"),
            "orm": workflow(
                own, 1, "SELECT count(*) FROM information_schema.columns WHERE table_name = 'stock'", pause="1s"
            ),
            "tenant": workflow(other, 8, "BEGIN", "UPDATE foreign_stock SET n = n + 1 WHERE id = 1", "COMMIT"),
        }
        workflows["job"]["steps"][3] = {"pause": "2s"}
        observe = {"database": {"name": "db", "url": own}}
        return run_test(hyperscale, folder, observe, workflows, ["failed < 1%"]).summary


class LostServer:
    """The test takes all connections, so that the exporter gets none."""

    def problems(self, hyperscale: str, folder: Path) -> list[str]:
        server = start_server(SmallMariaDb, hyperscale, folder)
        server.ask("CREATE USER app@'127.0.0.1'; GRANT PROCESS, SELECT ON *.* TO app@'127.0.0.1'")
        address = f"127.0.0.1:{free_port()}"
        variables = {"DATA_SOURCE_NAME": f"app@({server.address})/", "HOME": os.devnull}
        exporter = Program(
            folder, "prometheus-mysqld-exporter", f"--web.listen-address={address}", user=None, **variables
        )
        until("the exporter responds", lambda: urllib.request.urlopen(f"http://{address}/metrics", timeout=5).read())

        url = server.url().replace("root", "app")
        workflows = {
            "calm": workflow(url, 2, "SELECT 1", pause="1s"),
            "rush": {**workflow(url, 30, "SELECT 1", pause="1s"), "start_after": "3s"},
        }
        expected = {"server_connections_usage.max < 90%": {FAILED, INCONCLUSIVE}, "server_up.min == 100%": {FAILED}}
        try:
            run = run_test(hyperscale, folder, {"scrape": f"http://{address}/metrics"}, workflows, list(expected))
        finally:
            exporter.stop(signal.SIGKILL)
            server.stop()
        return run.unexpected_results(expected)


CASES: dict[str, Locks | LostServer] = {
    "locks-postgresql": Locks(ObservedPostgreSql),
    "locks-mysql": Locks(ObservedMySql),
    "locks-mariadb": Locks(MariaDbWithStatements),
    "table-postgresql": Locks(ObservedPostgreSql, ("BEGIN", "LOCK TABLE stock", "COMMIT")),
    "table-mysql": Locks(ObservedMySql, ("SELECT 1", "LOCK TABLES stock WRITE", "UNLOCK TABLES")),
    "table-mariadb": Locks(MariaDbWithStatements, ("SELECT 1", "LOCK TABLES stock WRITE", "UNLOCK TABLES")),
    "lost-mariadb": LostServer(),
}
