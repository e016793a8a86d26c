"""The message brokers. Each user also consumes, so a subscription must recover too."""

import json
import re

from ..daemons import Program, free_port
from ..processes import output_of
from ..reports import Json
from ..servers import programs
from .kafka_login import LoginProxy
from .service import PASSWORDS, Arrival, Login, Service


def logged_arrivals(log: str, login_pattern: str, publish_pattern: str) -> list[Arrival]:
    """Both patterns capture a connection's ID, followed by the user or the label. A restart reuses the IDs."""
    users: dict[str, str] = {}
    arrivals = []
    for line in log.splitlines():
        if login := re.search(login_pattern, line):
            users[login[1]] = login[2]
        elif publish := re.search(publish_pattern, line):
            arrivals.append(Arrival(users[publish[1]], publish[2]))
    return arrivals


class Mqtt(Service):
    def launch(self) -> None:
        (self.directory / "users").write_text("".join(f"{user}:{password}\n" for user, password in PASSWORDS.items()))
        output_of("mosquitto_passwd", "-U", self.directory / "users")
        (self.directory / "conf").write_text(
            f"user root\npassword_file users\nlog_type all\nset_tcp_nodelay true\nlistener {self.port} 127.0.0.1\n"
        )
        self.programs = [Program(self.directory, "mosquitto", "-c", "conf")]

    def steps(self, login: Login, label: str) -> list[Json]:
        topics = {"subscribe": f"{login.user}/#", "publish": f"{login.user}/{label}"}
        return [{"mqtt": {"url": f"mqtt://{self.address}", **login.settings, **topics, "send": label}}]

    def arrivals(self) -> list[Arrival]:
        log = (self.directory / "log").read_text()
        return logged_arrivals(log, r" as (\S+) \(.*u'(\w+)'", r"Received PUBLISH from (\S+) .*'\w+/(.*)'")


class Nats(Service):
    def launch(self) -> None:
        users = [Login(user, password).settings for user, password in PASSWORDS.items()]
        settings = {"listen": self.address, "trace": True, "authorization": {"timeout": 60, "users": users}}
        (self.directory / "conf").write_text(json.dumps(settings, indent=1))
        self.programs = [Program(self.directory, "nats-server", "-c", "conf")]

    def steps(self, login: Login, label: str) -> list[Json]:
        subjects = {"subscribe": f"{login.user}.*", "publish": f"{login.user}.{label}"}
        return [{"nats": {"url": f"nats://{self.address}", **login.settings, **subjects, "send": label}}]

    def arrivals(self) -> list[Arrival]:
        log = (self.directory / "log").read_text()
        return logged_arrivals(log, r'cid:(\d+) .*CONNECT .*"user":"(\w+)"', r"cid:(\d+) .*\[H?PUB \w+\.(\S+)")


class Amqp(programs.RabbitMq, Service):
    """Each user may publish only to their own exchange, which copies the messages to a queue of the same name."""

    def launch(self) -> None:
        self.drained: list[Arrival] = []
        accounts = {**PASSWORDS, "guest": "guest"}
        durable = {"vhost": "/", "durable": True, "auto_delete": False, "arguments": {}}
        binding = {"vhost": "/", "destination_type": "queue", "routing_key": "", "arguments": {}}
        rights = {"vhost": "/", "configure": ".*", "read": ".*"}
        definitions = {
            "vhosts": [{"name": "/"}],
            "users": [{"name": user, "password": password, "tags": ""} for user, password in accounts.items()],
            "permissions": [{**rights, "user": user, "write": f"^({user}|hyperscale-.*)$"} for user in accounts],
            "exchanges": [{**durable, "name": user, "type": "fanout"} for user in PASSWORDS],
            "queues": [{**durable, "name": user} for user in PASSWORDS],
            "bindings": [{**binding, "source": user, "destination": user} for user in PASSWORDS],
        }

        (self.directory / "definitions.json").write_text(json.dumps(definitions))
        (self.directory / "rabbitmq.conf").write_text(f"load_definitions = {self.directory}/definitions.json\n")
        super().launch()

    def steps(self, login: Login, label: str) -> list[Json]:
        route = {"exchange": login.user, "subscribe": "calls", "publish": "calls"}
        return [{"amqp": {"url": f"amqp://{self.address}", **login.settings, **route, "send": label}}]

    def arrivals(self) -> list[Arrival]:
        self.drained += [Arrival(user, body.decode()) for user in PASSWORDS for body in self.drain(user)]
        return list(self.drained)


class Kafka(programs.Kafka, Service):
    """The broker that the test names leads the topics, and restarts."""

    def launch(self) -> None:
        super().launch()
        for user in PASSWORDS:
            self.create(user, [1])

        self.accepted: list[Arrival] = []
        public_ports = {port: free_port() for port in self.ports}
        self.proxies = [LoginProxy(port, public_ports, self.accepted) for port in self.ports]
        self.url = f"kafka://127.0.0.1:{public_ports[self.port]}"

    def steps(self, login: Login, label: str) -> list[Json]:
        actions = [{"publish": login.user, "send": f"<<{label}>>"}, {"subscribe": login.user, "from": "earliest"}]
        return [{"kafka": {"url": self.url, **login.settings, **action}} for action in actions]

    def arrivals(self) -> list[Arrival]:
        return list(self.accepted)

    def fail(self) -> None:
        self.mock("broker_set_down", 1)

    def recover(self) -> None:
        self.mock("broker_set_up", 1)

    def stop(self) -> None:
        for proxy in self.proxies:
            proxy.shutdown()
            proxy.server_close()


class KafkaFailover(Kafka):
    """The broker that the test names stays down, and another broker takes over its topics."""

    def recover(self) -> None:
        for topic in self.topics:
            self.mock("partition_set_leader", topic, 0, 2)
