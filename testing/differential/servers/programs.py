"""Starts and restarts the servers, and reads their data with their own clients."""

import contextlib
import ctypes
import functools
import glob
import json
import os
import shutil
import signal
import socket
import time
from abc import abstractmethod
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

from ..daemons import Program, Server, free_port
from ..processes import output_of, until
from ..reports import Json
from .cancel_guard import CancelGuard


class SqlServer(Server):
    scheme: str
    # Further flags of the server.
    settings: tuple[str, ...] = ()

    @abstractmethod
    def url(self, address: str | None = None) -> str:
        """Returns the URL of the database, directly or through a proxy at `address`."""

    @abstractmethod
    def ask(self, query: str) -> list[list[str]]:
        """Returns the rows that the server's own client prints."""


class PostgreSql(SqlServer):
    crash = signal.SIGQUIT
    scheme = "postgres"

    def launch(self) -> None:
        programs = Path(shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"))).parent
        self.certify()
        if os.geteuid() == 0:
            output_of("chown", "-R", "postgres", self.directory)
        initdb = "--auth=trust --username=shop --encoding=UTF8 --no-sync -D data".split()
        assert Program(self.directory, programs / "initdb", *initdb, user="postgres").process.wait() == 0
        rules = "host all shop 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
        (self.directory / "data/pg_hba.conf").write_text(rules)
        settings = "-D data -h 127.0.0.1 --fsync=off --deadlock_timeout=50ms --max_connections=200 --ssl=on".split()
        settings += ["-p", str(self.port), "-k", "", "--ssl_cert_file=../cert.pem", "--ssl_key_file=../key.pem"]
        self.own_port = self.port
        self.programs = [Program(self.directory, programs / "postgres", *settings, *self.settings, user="postgres")]

    def url(self, address: str | None = None) -> str:
        return f"postgres://shop@{address or self.address}/postgres"

    def ask(self, query: str) -> list[list[str]]:
        url = self.url(f"127.0.0.1:{self.own_port}") + "?sslmode=disable"
        return [row.split("|") for row in output_of("psql", "-XAtq", "-c", query, url).splitlines()]

    def is_ready(self) -> bool:
        return bool(self.ask("SELECT 1"))


class PgBouncer(PostgreSql):
    """It pools transactions, and keeps no prepared statements."""

    def launch(self) -> None:
        super().launch()
        pool_port = free_port()
        self.guard = CancelGuard([pool_port])
        self.port = self.ports[0] = self.guard.ports[pool_port]
        self.address = f"127.0.0.1:{self.port}"
        (self.directory / "pool.ini").write_text(
            f"[databases]\npostgres = host=127.0.0.1 port={self.own_port} user=shop\n[pgbouncer]\n"
            f"listen_addr = 127.0.0.1\nlisten_port = {pool_port}\nunix_socket_dir =\nauth_type = any\n"
            "pool_mode = transaction\ndefault_pool_size = 8\nserver_round_robin = 1\nserver_login_retry = 1\n"
            "max_client_conn = 500\nclient_tls_sslmode = allow\nclient_tls_cert_file = cert.pem\n"
            "client_tls_key_file = key.pem\n"
        )
        until("PostgreSQL is ready", super().is_ready)
        self.programs.insert(0, Program(self.directory, "pgbouncer", "pool.ini", user="postgres"))

    def is_ready(self) -> bool:
        return bool(output_of("psql", "-XAtc", "SELECT 1", self.url()))

    def stop(self) -> None:
        super().stop()
        self.guard.close()


class MariaDb(SqlServer):
    scheme = "mysql"

    def launch(self) -> None:
        common = ["--no-defaults", "--user=root", f"--datadir={self.directory}/data"]
        self.certify()
        settings = "--socket=socket --bind-address=127.0.0.1 --innodb-flush-log-at-trx-commit=2".split()
        settings += [f"--port={self.port}", *(f"--ssl-{it}={self.directory}/{it}.pem" for it in ("cert", "key"))]
        self.programs = [Program(self.directory, *self.install(common), *settings, *self.settings)]
        until("there is a database", lambda: self.ask("CREATE DATABASE shop", database="mysql") == [])

    def install(self, common: list[str]) -> list[str]:
        common = [*common, "--innodb-log-file-size=4M"]
        output_of("mariadb-install-db", *common, "--skip-test-db", "--auth-root-authentication-method=normal")
        return ["mariadbd", *common]

    def url(self, address: str | None = None) -> str:
        return f"mysql://root@{address or self.address}/shop"

    def ask(self, query: str, database: str = "shop") -> list[list[str]]:
        rows = output_of("mariadb", "--no-defaults", "-uroot", "-Nh127.0.0.1", f"-P{self.port}", "-e", query, database)
        return [row.split("\t") for row in rows.splitlines()]

    def is_ready(self) -> bool:
        return bool(self.ask("SELECT 1"))


class MySql(MariaDb):
    def install(self, common: list[str]) -> list[str]:
        common = [*common, "--innodb-redo-log-capacity=8M", "--skip-log-bin", "--performance-schema=off"]
        assert "MariaDB" not in output_of("mysqld", "--version"), "`mysqld` is that of MariaDB"
        output_of("mysqld", *common, "--initialize-insecure")
        return ["mysqld", *common, "--mysqlx=off"]


@functools.cache
def redis_client(port: int, database: int) -> Any:
    import redis

    client = redis.Redis("127.0.0.1", port, database, decode_responses=True, protocol=2)
    # Replies of `CLUSTER` stay as they are.
    client.set_response_callback("CLUSTER", lambda reply: reply)
    return client


class Redis(Server):
    def launch(self) -> None:
        self.programs = [self.node(self.port)]

    def node(self, port: int, *more: object) -> Program:
        directory = self.directory / str(port)
        directory.mkdir()
        settings = "--bind 127.0.0.1 --appendonly yes --appendfsync no".split()
        return Program(directory, "redis-server", *settings, "--port", port, "--save", "", *more)

    def client(self, port: int | None = None, database: int = 0) -> Any:
        return redis_client(port or self.port, database)

    def is_ready(self) -> bool:
        return int(self.client().dbsize()) >= 0

    def items(self, key: str, database: int = 0) -> list[str]:
        return list(self.client(database=database).lrange(key, 0, -1))


class RedisCluster(Redis):
    """Three nodes. It moves the slots of `keys` while they are in use."""

    def launch(self) -> None:
        self.ports = [self.port, free_port(), free_port()]
        self.keys: list[str] = []
        for port in self.ports:
            self.programs.append(self.node(port, "--cluster-enabled", "yes", "--cluster-port", free_port()))
            until("a node is ready", self.client(port).ping)
        output_of("redis-cli", "--cluster", "create", *(f"127.0.0.1:{it}" for it in self.ports), "--cluster-yes")
        self.ids = {port: self.cluster(port, "MYID") for port in self.ports}

    @staticmethod
    def spell(port: int) -> bytes:
        return b":%d\r\n" % port

    def cluster(self, port: int, *words: object) -> Any:
        return self.client(port).execute_command("CLUSTER", *words)

    def is_ready(self) -> bool:
        return all("cluster_state:ok" in self.cluster(port, "INFO") for port in self.ports)

    def owner(self, key: str) -> tuple[int, int]:
        slot = self.cluster(self.port, "KEYSLOT", key)
        return slot, next(it[2][1] for it in self.cluster(self.port, "SLOTS") if it[0] <= slot <= it[1])

    def disturb(self, random: Random) -> None:
        slot, old = self.owner(random.choice(self.keys))
        new = random.choice([it for it in self.ports if it != old])
        self.cluster(new, "SETSLOT", slot, "IMPORTING", self.ids[old])
        self.cluster(old, "SETSLOT", slot, "MIGRATING", self.ids[new])
        for key in self.cluster(old, "GETKEYSINSLOT", slot, 1000):
            self.client(old).migrate("127.0.0.1", new, key, 0, 30_000)
        # Meanwhile, the old node answers `ASK`.
        time.sleep(0.05)
        for port in (new, *(it for it in self.ports if it != new)):
            self.cluster(port, "SETSLOT", slot, "NODE", self.ids[new])
        super().disturb(random)

    def items(self, key: str, database: int = 0) -> list[str]:
        return list(self.client(self.owner(key)[1]).lrange(key, 0, -1))


class Mosquitto(Server):
    crash = signal.SIGTERM

    def launch(self) -> None:
        self.websocket = free_port()
        (self.directory / "acl").write_text("topic readwrite #\ntopic deny closed/#\n")
        (self.directory / "conf").write_text(
            "user root\nallow_anonymous true\nacl_file acl\nlog_type all\nlog_dest file messages\n"
            f"set_tcp_nodelay true\nlistener {self.port} 127.0.0.1\n"
            f"listener {self.websocket} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n"
        )
        self.programs = [Program(self.directory, "mosquitto", "-c", "conf")]


class Nats(Server):
    crash = signal.SIGTERM

    def launch(self) -> None:
        user = (
            'user: ann, password: secret, permissions: { publish: { deny: "closed.>" }, subscribe: { deny: "no.>" } }'
        )
        (self.directory / "conf").write_text(
            f"listen: {self.address}\njetstream {{ store_dir: streams }}\nno_auth_user: ann\n"
            f"authorization {{ timeout: 60, users: [ {{ {user} }} ] }}\ntrace: true\nmax_traced_msg_len: 300\n"
        )
        self.programs = [Program(self.directory, "nats-server", "-c", "conf")]

    def ask(self, subject: str, body: Json | None = None) -> Json:
        """A request to the API of JetStream."""
        text = json.dumps(body) if body else ""
        with socket.create_connection(("127.0.0.1", self.port), timeout=60) as connection:
            request = f'CONNECT {{"verbose":false}}\r\nSUB oracle.{id(connection)} 1\r\n'
            request += f"PUB $JS.API.{subject} oracle.{id(connection)} {len(text)}\r\n{text}\r\n"
            connection.sendall(request.encode())
            lines = connection.makefile()
            next(line for line in lines if line.startswith("MSG"))
            return dict(json.loads(next(lines)))

    def is_ready(self) -> bool:
        return "error" not in self.ask("INFO")


class RabbitMq(Server):
    # A quorum queue does not recover if it is killed within seconds of its creation.
    crash = signal.SIGTERM

    def launch(self) -> None:
        names = free_port()
        (self.directory / "plugins").write_text("[].")
        epmd = Program(self.directory, "epmd", "-address", "127.0.0.1", "-port", names)
        until("epmd listens", lambda: output_of("epmd", "-port", str(names), "-names"))
        settings = {
            "NODENAME": "test@localhost",
            "NODE_IP_ADDRESS": "127.0.0.1",
            "NODE_PORT": self.port,
            "DIST_PORT": free_port(),
            "MNESIA_BASE": self.directory / "data",
            "LOG_BASE": self.directory / "logs",
            "CONFIG_FILE": self.directory / "rabbitmq",  # The file rabbitmq.conf is optional.
            "ENABLED_PLUGINS_FILE": self.directory / "plugins",
            # The script then becomes the server, so that killing it ends that.
            "ALLOW_INPUT": 1,
            "SERVER_ADDITIONAL_ERL_ARGS": "-noinput +S 1 +sbwt none -start_epmd false "
            "-kernel inet_dist_use_interface {127,0,0,1}",
        }
        variables = {f"RABBITMQ_{name}": str(value) for name, value in settings.items()}
        # The program in PATH would become the user of the system's server.
        server = "/usr/lib/rabbitmq/bin/rabbitmq-server"
        self.programs = [Program(self.directory, server, HOME=self.directory, ERL_EPMD_PORT=names, **variables), epmd]

    @contextlib.contextmanager
    def channel(self) -> Iterator[Any]:
        import pika

        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port)) as connection:
            yield connection.channel()

    def drain(self, queue: str) -> list[bytes]:
        with self.channel() as channel:
            return list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


class Kafka(Server):
    """The mock cluster of librdkafka, with three brokers. It moves the leaders of `topics` during a restart."""

    def launch(self) -> None:
        import confluent_kafka

        self.library = ctypes.CDLL(glob.glob(f"{confluent_kafka.__path__[0]}.libs/librdkafka*")[0])
        for name in ("rd_kafka_new", "rd_kafka_mock_cluster_new"):
            getattr(self.library, name).restype = ctypes.c_void_p
        self.library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        client = ctypes.c_void_p(self.library.rd_kafka_new(0, None, ctypes.create_string_buffer(512), 512))
        self.cluster = ctypes.c_void_p(self.library.rd_kafka_mock_cluster_new(client, 3))
        addresses = self.library.rd_kafka_mock_cluster_bootstraps(self.cluster).decode().split(",")
        self.ports = [int(address.split(":")[1]) for address in addresses]
        self.topics: list[str] = []
        self.port, self.address = self.ports[0], addresses[0]
        self.mock("group_initial_rebalance_delay_ms", 0)

    def await_start(self) -> None:
        pass

    @staticmethod
    def spell(port: int) -> bytes:
        return b"127.0.0.1" + port.to_bytes(4, "big")

    def mock(self, name: str, *arguments: str | int) -> None:
        encoded = [it.encode() if isinstance(it, str) else it for it in arguments]
        getattr(self.library, f"rd_kafka_mock_{name}")(self.cluster, *encoded)

    def create(self, topic: str, leaders: list[int]) -> None:
        self.mock("topic_create", topic, len(leaders), 3)
        for partition, leader in enumerate(leaders):
            self.mock("partition_set_leader", topic, partition, leader)
        self.topics.append(topic)

    def restart(self) -> None:
        self.mock("broker_set_down", 1)
        for leader in (-1, 3):
            for topic in self.topics:
                self.mock("partition_set_leader", topic, 0, leader)
            time.sleep(0.2)
        self.mock("broker_set_up", 1)

    def read(self, topic: str) -> list[tuple[int, bytes]]:
        """The partition and the value of each message."""
        from confluent_kafka import Consumer, TopicPartition

        settings = {"bootstrap.servers": self.address, "group.id": "oracle", "enable.auto.commit": False}
        consumer = Consumer({**settings, "fetch.wait.max.ms": 10, "log_level": 0})
        parts = [TopicPartition(topic, it, 0) for it in consumer.list_topics(topic, 60).topics[topic].partitions]
        count = sum(consumer.get_watermark_offsets(part, 60)[1] for part in parts)
        consumer.assign(parts)
        messages: list[Any] = consumer.consume(count, 60) if count else []
        consumer.close()
        assert len(messages) == count
        return [(it.partition(), it.value()) for it in messages]
