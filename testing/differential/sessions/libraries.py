"""The protocols whose servers are built on a library. Each server writes the user and the label of a call to a file."""

import json
import os
import sys
from pathlib import Path

from ..daemons import Program
from ..options import REPOSITORY
from ..reports import Json
from .service import PASSWORDS, Arrival, Login, Service

PYTHON = (sys.executable, str(Path(__file__).with_name("python_servers.py")))
NODE = ("node", str(Path(__file__).with_name("node_servers.cjs")))

PROTO = """syntax = "proto3";
message Call { string label = 1; }
service Calls { rpc Record(Call) returns (Call); }
"""


class LibraryService(Service):
    command: tuple[str, str]
    protocol: str

    def launch(self) -> None:
        (self.directory / "arrivals").touch()
        modules = os.environ.get("NODE_PATH", REPOSITORY / ".ci/node/node_modules")
        arguments = [self.protocol, self.port, json.dumps(PASSWORDS)]
        self.programs = [Program(self.directory, *self.command, *arguments, NODE_PATH=modules)]

    def arrivals(self) -> list[Arrival]:
        return [Arrival(*line.split()) for line in (self.directory / "arrivals").read_text().splitlines()]


class Smtp(LibraryService):
    command = PYTHON
    protocol = "smtp"

    def steps(self, login: Login, label: str) -> list[Json]:
        mail = {"from": "shop@shop.test", "to": f"{label}@shop.test", "text": "hello"}
        return [{"smtp": {"url": f"smtp://{self.address}", **login.settings, "starttls": False, **mail}}]


class Ftp(LibraryService):
    command = PYTHON
    protocol = "ftp"

    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"ftp": {"url": f"ftp://{self.address}", **login.settings, "put": label, "send": "hello"}}]


class Sftp(LibraryService):
    command = PYTHON
    protocol = "sftp"

    def steps(self, login: Login, label: str) -> list[Json]:
        server = {"url": f"{self.protocol}://{self.address}", "host_key": "any"}
        return [{self.protocol: {**server, **login.settings, "put": label, "send": "hello"}}]


class Scp(Sftp):
    protocol = "scp"


class Tcp(LibraryService):
    command = PYTHON
    protocol = "tcp"
    has_logins = False

    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"tcp": {"to": self.address, "send": f"{login.user} {label}\n", "until": "\n"}}]


class Grpc(LibraryService):
    command = PYTHON
    protocol = "grpc"

    def files(self) -> dict[str, str]:
        return {"calls.proto": PROTO}

    def steps(self, login: Login, label: str) -> list[Json]:
        call = {"proto": "calls.proto", "call": "Calls/Record", "message": {"label": label}}
        return [{"grpc": {"url": f"http://{self.address}", **call}, "auth": {"bearer": login.token}}]


class Events(LibraryService):
    command = NODE
    protocol = "events"

    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"get": f"http://{self.address}/{label}", "events": {"count": 1}, "auth": {"bearer": login.token}}]


class WebSocket(LibraryService):
    command = NODE
    protocol = "websocket"

    def steps(self, login: Login, label: str) -> list[Json]:
        return [
            {"websocket": {"connect": f"ws://{self.address}"}, "auth": {"bearer": login.token}},
            {"websocket": {"send": label, "expect": label}},
        ]


class SocketIo(LibraryService):
    command = NODE
    protocol = "socketio"

    def steps(self, login: Login, label: str) -> list[Json]:
        emit = {"socketio": {"emit": "record", "data": label, "ack": True}}
        return [self.connect(login), emit]

    def connect(self, login: Login) -> Json:
        return {"socketio": {"connect": f"http://{self.address}"}, "auth": {"bearer": login.token}}


class SocketIoPayload(SocketIo):
    def connect(self, login: Login) -> Json:
        return {"socketio": {"connect": f"http://{self.address}", "auth": {"token": login.token}}}


class GraphQl(LibraryService):
    command = NODE
    protocol = "graphql"

    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"graphql_ws": self.subscription(label), "auth": {"bearer": login.token}}]

    def subscription(self, label: str) -> Json:
        query = "subscription ($label: String) { record(label: $label) }"
        return {"url": f"ws://{self.address}", "query": query, "variables": {"label": label}, "count": 1}


class GraphQlInit(GraphQl):
    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"graphql_ws": {**self.subscription(label), "init": {"token": login.token}}}]


class Mcp(LibraryService):
    command = NODE
    protocol = "mcp"

    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"mcp": self.tool_call(label), "auth": {"bearer": login.token}}]

    def tool_call(self, label: str) -> Json:
        return {"url": f"http://{self.address}/mcp", "tool": "record", "arguments": {"label": label}}


class McpApiKey(Mcp):
    def steps(self, login: Login, label: str) -> list[Json]:
        return [{"mcp": {**self.tool_call(label), "headers": {"x-api-key": login.token}}}]
