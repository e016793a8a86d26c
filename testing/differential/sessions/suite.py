"""Checks one contract against a real server of each protocol that keeps a session.

When users alternate, the server sees each call under the right identity. After a restart or a failover, the errors end
within two seconds of the server's recovery.
"""

import argparse
from collections.abc import Callable
from functools import partial
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import add_at_once, add_hyperscale, add_names
from ..reports import Runner
from . import brokers, contract, libraries, stores
from .service import Service

SERVICES: dict[str, Callable[[Runner], Service]] = {
    "amqp": brokers.Amqp,
    "kafka": brokers.Kafka,
    "kafka-failover": brokers.KafkaFailover,
    "mqtt": brokers.Mqtt,
    "nats": brokers.Nats,
    "redis": stores.Redis,
    "redis-cluster": stores.RedisCluster,
    "redis-failover": stores.RedisFailover,
    "postgresql": stores.PostgreSql,
    "postgresql-failover": stores.PostgreSqlFailover,
    "mariadb": stores.MariaDb,
    "smtp": libraries.Smtp,
    "ftp": libraries.Ftp,
    "sftp": libraries.Sftp,
    "scp": libraries.Scp,
    "tcp": libraries.Tcp,
    "grpc": libraries.Grpc,
    "events": libraries.Events,
    "websocket": libraries.WebSocket,
    "socketio": libraries.SocketIo,
    "socketio-payload": libraries.SocketIoPayload,
    "graphql": libraries.GraphQl,
    "graphql-init": libraries.GraphQlInit,
    "mcp": libraries.Mcp,
    "mcp-api-key": libraries.McpApiKey,
}

# The recovery comes last, because a failover leaves a node down.
CHECKS = {
    "steps": contract.users_in_steps,
    "rows": contract.users_in_rows,
    "password": contract.wrong_password,
    "recovery": contract.recovery,
}


def examine(options: argparse.Namespace, name: str, folder: Path) -> CaseResult:
    service = SERVICES[name](Runner(options.hyperscale, folder))
    checks = [check for check in CHECKS if check in options.checks and (service.has_logins or check == "recovery")]

    result = CaseResult()
    try:
        for check in checks:
            problems = run_check(service, check)
            result.problems += [f"{check}: {problem}" for problem in problems]
            result.counts[f"{check}: {'failed' if problems else 'passed'}"] += 1
    finally:
        service.stop()
    return result


def run_check(service: Service, check: str) -> list[str]:
    try:
        return list(CHECKS[check](service, service.directory / check))
    except (contract.DidNotRun, TimeoutError) as error:
        return [str(error)]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_names(parser, "--cases", SERVICES)
    add_names(parser, "--checks", CHECKS)
    add_at_once(parser, 3)


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()
    campaign.run(options.cases, partial(examine, options), options.at_once)
    return campaign.finish()
