"""Redis and the SQL databases."""

import signal

from ..daemons import Program, free_port
from ..processes import output_of, until
from ..reports import Json
from ..servers import programs
from .service import PASSWORDS, Arrival, Login, Service

# The hash tag selects slot 3300, which a new cluster gives to its first node.
KEY_PREFIX = "{b}"


class Redis(programs.Redis, Service):
    """Each user may write only to their own list."""

    def node(self, port: int, *more: object) -> Program:
        accounts = []
        for user, password in PASSWORDS.items():
            accounts += ["--user", user, "on", f">{password}", f"~{KEY_PREFIX}{user}", f"&{user}", "+@all"]
        return super().node(port, *accounts, *more)

    def steps(self, login: Login, label: str) -> list[Json]:
        commands = [["RPUSH", KEY_PREFIX + login.user, label], ["PUBLISH", login.user, "no key"]]
        return [{"redis": {"to": self.address, **login.settings, "command": command}} for command in commands]

    def arrivals(self) -> list[Arrival]:
        return [Arrival(user, label) for user in PASSWORDS for label in self.items(KEY_PREFIX + user)]


class RedisCluster(Redis, programs.RedisCluster):
    """The node that the test names restarts."""


class RedisFailover(RedisCluster):
    """The node that the test names stays down. It owned the keys, so no redirection has revealed another node."""

    def node(self, port: int, *more: object) -> Program:
        return super().node(port, *more, "--cluster-node-timeout", 2000, "--repl-diskless-sync-delay", 0)

    def launch(self) -> None:
        super().launch()
        self.replica = free_port()
        bus_port = free_port()
        self.programs.append(self.node(self.replica, "--cluster-enabled", "yes", "--cluster-port", bus_port))
        until("the replica is ready", self.client(self.replica).ping)

        for port in self.ports:
            self.cluster(port, "MEET", "127.0.0.1", self.replica, bus_port)
        self.ports.append(self.replica)
        until("the replica has joined", lambda: self.cluster(self.replica, "REPLICATE", self.ids[self.port]))
        until("the replica has the data", lambda: self.client(self.replica).info()["master_link_status"] == "up")
        until("all know the replica", lambda: all("slave" in self.cluster(port, "NODES") for port in self.ports))

    def recover(self) -> None:
        self.ports.remove(self.port)
        self.port = self.replica
        until("the replica has taken over", lambda: self.owner(KEY_PREFIX)[1] == self.replica and self.is_ready())


class SqlService(programs.SqlServer, Service):
    insert: str

    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"sql": {"url": self.url(), **login.settings, "query": self.insert, "params": [label]}}]

    def arrivals(self) -> list[Arrival]:
        return [Arrival(*row) for row in self.ask("SELECT name, label FROM calls")]


class PostgreSql(programs.PostgreSql, SqlService):
    insert = "INSERT INTO calls VALUES (session_user, $1)"

    def launch(self) -> None:
        super().launch()
        self.await_start()
        self.ask("CREATE TABLE calls (name text, label text)")
        for user, password in PASSWORDS.items():
            self.ask(f"CREATE USER {user} PASSWORD '{password}'; GRANT INSERT ON calls TO {user}")


class PostgreSqlFailover(PostgreSql):
    """The URL lists a primary, which stays down, and its standby, which is promoted."""

    def launch(self) -> None:
        super().launch()
        primary = self.programs[0]
        primary.stop(signal.SIGINT)
        output_of("cp", "--archive", "data", "standby", cwd=self.directory)
        (self.directory / "standby/standby.signal").touch(0o666)
        primary.start()

        self.standby_port = free_port()
        command = [*primary.command, "-D", "standby", "-p", self.standby_port]
        self.programs.append(Program(self.directory, *command, user=primary.user))

    def url(self, address: str | None = None) -> str:
        if address:
            return super().url(address)
        return super().url(f"{self.address},127.0.0.1:{self.standby_port}") + "?target_session_attrs=read-write"

    def recover(self) -> None:
        self.own_port = self.standby_port
        self.ask("SELECT pg_promote()")


class MariaDb(programs.MariaDb, SqlService):
    insert = "INSERT INTO calls VALUES (SUBSTRING_INDEX(CURRENT_USER(), '@', 1), ?)"

    def launch(self) -> None:
        super().launch()
        self.ask("CREATE TABLE calls (name text, label text)")
        for user, password in PASSWORDS.items():
            self.ask(f"CREATE USER {user} IDENTIFIED BY '{password}'; GRANT INSERT ON shop.* TO {user}")
