"""Sends requests to Apache and nginx in many TLS and authentication setups, with k6 and with Hyperscale.

Wherever k6 gets a 200, a script and a test file must get it too, from the first request on. Where k6 refuses the
server, they must send nothing.
"""

import argparse
import contextlib
import re
from dataclasses import replace
from functools import partial
from pathlib import Path

from ..campaign import Campaign, CaseResult
from ..options import REPOSITORY, add_at_once, add_hyperscale, add_names, add_program
from ..processes import until
from ..reports import Runner
from .case import Case, Expected
from .certificates import write_certificates
from .clients import DidNotRun, Request, Result, plan_requests, run_locustfile, run_script, run_test_file
from .table import CASES
from .web_servers import Apache, LoggedRequest, Nginx, WebServer

CLIENTS = {
    "k6": "k6 itself",
    "script": "hyperscale k6 run",
    "yaml": "hyperscale run",
    "locustfile": "hyperscale locust",
}


def result_problem(case: Case, result: Result) -> str | None:
    """Compares what the client reports with the table."""
    if result.timed_out:
        return "timed out"
    if case.expected is Expected.SUCCESS and result.status != 200:
        return f"got {result} instead of 200"
    if case.expected is Expected.UNAUTHORIZED and result.status != 401:
        return f"got {result} instead of 401"
    if case.expected is Expected.REFUSAL and result.status:
        return f"got {result} from a server that must be refused"
    if not re.search(case.cause, result.error, re.IGNORECASE):
        return f"got {result}, which does not name the cause /{case.cause}/"
    return None


def log_problem(case: Case, request: Request, result: Result, log: list[LoggedRequest]) -> str | None:
    """Compares what the client reports with the server's log."""
    attempts = [line for line in log if line.label == request.label]
    if case.expected is Expected.REFUSAL and attempts:
        return "reached a server that must be refused"

    served = [line for line in attempts if line.status == "200"]
    if len(served) != (1 if result.status == 200 else 0):
        return f"got {result}, but the server logged the statuses {[line.status for line in attempts]}"

    for line in served:
        if case.client_certificate and line.certificate != f"CN={request.user}":
            return f"arrived with the certificate {line.certificate} instead of CN={request.user}"
        if case.auth and line.user.rpartition("\\")[2] != request.user:
            return f"arrived as {line.user} instead of {request.user}"
    return None


def client_problem(options: argparse.Namespace, server: WebServer, client: str) -> str | None:
    """Runs one client, and describes its first wrong request."""
    case = server.case
    requests = plan_requests(case, server.port, client)
    try:
        if client == "yaml":
            results = run_test_file(options.hyperscale, case, requests, server.directory)
        elif client == "locustfile":
            # Locust also reaches the servers on which k6 fails.
            case = replace(case, expected=Expected.SUCCESS)
            results = run_locustfile(options.hyperscale, options.python, requests, server.directory)
        else:
            k6 = [options.k6] if client == "k6" else [options.hyperscale, "k6"]
            results = run_script(k6, case, requests, server.directory / f"{client}.js")
    except DidNotRun as error:
        return str(error)

    if client == "k6" and case.expected is Expected.NO_TIMEOUT and results[0].status == 200:
        return "got 200, so the table must expect that"

    for request, result in zip(requests, results, strict=True):
        problem = result_problem(case, result)
        # k6 mixes up the users of a VU: it ignores `domains`, and reuses a connection that NTLM has authenticated.
        if not problem and (client != "k6" or len(case.users) == 1):
            problem = log_problem(case, request, result, complete_log(server, request, result))
        if problem:
            return f"{request.method} {request.label} {problem}"
    return None


def complete_log(server: WebServer, request: Request, result: Result) -> list[LoggedRequest]:
    """A server logs a request only after its response. If the line never comes, `log_problem` says so."""

    def is_logged() -> bool:
        return any(line.label == request.label and line.status == "200" for line in server.requests())

    if result.status == 200:
        with contextlib.suppress(TimeoutError):
            until("the request is logged", is_logged, 10)
    return server.requests()


def examine(options: argparse.Namespace, name: str, folder: Path) -> CaseResult:
    case = CASES[name]
    write_certificates(case, folder)
    start_server = Apache if name.startswith("apache-") else Nginx
    server = start_server(Runner(options.hyperscale, folder), case)

    result = CaseResult()
    result.counts[f"setups that expect {case.expected.name.lower().replace('_', ' ')}"] += 1
    try:
        for client in filter(case.applies_to, options.clients):
            if problem := client_problem(options, server, client):
                result.add_problem(f"failures of {CLIENTS[client]}", f"{CLIENTS[client]}: {problem}")
        if server.programs[0].process.poll() is not None:
            result.problems.append("the server has exited, so a refusal shows nothing; see the file `log`")
    finally:
        server.stop()
    return result


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    add_program(parser, "--k6", "k6")
    add_program(parser, "--python", REPOSITORY / "target/tools/locust/bin/python")
    add_names(parser, "--cases", CASES)
    add_names(parser, "--clients", CLIENTS)
    add_at_once(parser, 4)


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()
    campaign.run(options.cases, partial(examine, options), options.at_once)
    return campaign.finish()
