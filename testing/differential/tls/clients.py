"""Sends the requests of a case as a k6 script, a test file, or a locustfile. One VU sends them in order."""

import json
from dataclasses import dataclass
from pathlib import Path
from textwrap import shorten
from urllib.parse import quote

from ..processes import start_in
from ..reports import Json, workflow
from ..request_log import OUTPUT_FLAGS, read_calls, read_last_errors
from .case import HOSTS, Case, Expected
from .certificates import export_identity

TIMEOUT = "5s"
LIMIT_SECONDS = 120
# It spans several TLS records, and fits into the buffer that Apache uses during a renegotiation.
BODY = "x" * 40_000
LOOPBACK = dict.fromkeys([*HOSTS.values(), "www.shop.test"], "127.0.0.1")
K6_TIMEOUT_CODES = (1050, 1211)

SCRIPT = """import http from 'k6/http';

export const options = %(options)s;

export default function () {
  for (const { method, url } of %(requests)s) {
    const body = method === 'POST' ? 'x'.repeat(%(body_size)d) : null;
    const { status, error, error_code } = http.request(method, url, body, %(params)s);
    console.log('RESULT ' + JSON.stringify({ status, error, error_code }));
  }
}
"""

LOCUSTFILE = """from locust import HttpUser, task

class Visitor(HttpUser):
    host = "https://127.0.0.1"

    @task
    def visit(self):
        for method, url in %(requests)r:
            body = "x" * %(body_size)d if method == "POST" else None
            response = self.client.request(method, url, data=body, verify=%(ca)r, timeout=5)
            print("RESULT", response.status_code, repr(getattr(response, "error", "")), flush=True)
        self.environment.runner.quit()
"""


class DidNotRun(Exception):
    """The client refused the test, or did not finish it."""


@dataclass(frozen=True)
class Request:
    label: str
    method: str
    user: str
    url: str


@dataclass(frozen=True)
class Result:
    status: int  # 0 without a response.
    error: str
    timed_out: bool

    def __str__(self) -> str:
        return f"status {self.status}" if self.status else f"the error `{self.error}`"


def plan_requests(case: Case, port: int, client: str) -> list[Request]:
    requests = []
    for position, method in enumerate([case.first_method, "POST", "GET"]):
        user = case.users[position % len(case.users)]
        host = HOSTS[user] if case.has_certificate_per_host else case.host
        scheme = "https" if case.versions else "http"
        label = f"{client}-{position + 1}"
        requests.append(Request(label, method, user, f"{scheme}://{host}:{port}/secure?{label}"))
    return requests


def run_script(k6: list[str], case: Case, requests: list[Request], path: Path) -> list[Result]:
    options = {"hosts": LOOPBACK, "insecureSkipTLSVerify": case.insecure, **case.script_options}
    if case.client_certificate:
        options["tlsAuth"] = [script_identity(case, user, path.parent) for user in case.users]
    parts = {
        "options": json.dumps(options, indent=2),
        "requests": json.dumps([{"method": request.method, "url": script_url(case, request)} for request in requests]),
        "params": json.dumps({"timeout": TIMEOUT, **({"auth": case.auth} if case.auth else {})}),
        "body_size": len(BODY),
    }
    path.write_text(SCRIPT % parts)

    command = [*k6, "run", "--quiet", "--log-format=raw", "--address=", path.name]
    ending = start_in(path.parent, command, {"SSL_CERT_FILE": str(path.parent / "trusted.pem")}).wait(LIMIT_SECONDS)
    path.with_suffix(".txt").write_text(ending.output)

    rows = [json.loads(line.partition("RESULT ")[2]) for line in ending.output.splitlines() if "RESULT {" in line]
    if ending.code != 0 or len(rows) != len(requests):
        raise DidNotRun(f"exit code {ending.code}: {shorten(ending.stderr, 300)}")
    return [Result(row["status"], row["error"], row["error_code"] in K6_TIMEOUT_CODES) for row in rows]


def script_url(case: Case, request: Request) -> str:
    login = f"{quote(case.login_name(request.user))}:{case.password}@" if case.auth else ""
    return request.url.replace("://", f"://{login}")


def script_identity(case: Case, user: str, folder: Path) -> Json:
    identity = export_identity(folder, user, "encrypted-pem" if case.key_format == "encrypted-pem" else "pem")
    for part in ("cert", "key"):
        identity[part] = (folder / identity[part]).read_text()
    if case.has_certificate_per_host:
        identity["domains"] = [HOSTS[user]]
    return identity


def run_locustfile(hyperscale: str, python: str, requests: list[Request], folder: Path) -> list[Result]:
    parts = {
        "requests": [(request.method, request.url) for request in requests],
        "body_size": len(BODY),
        "ca": str(folder / "trusted.pem"),
    }
    (folder / "locustfile.py").write_text(LOCUSTFILE % parts)

    ending = start_in(folder, [hyperscale, "locust", "--headless"], {"HYPERSCALE_PYTHON": python}).wait(LIMIT_SECONDS)
    (folder / "locustfile.txt").write_text(ending.output)

    rows = [line.partition("RESULT ")[2].split(" ", 1) for line in ending.output.splitlines() if "RESULT " in line]
    if len(rows) != len(requests):
        raise DidNotRun(f"exit code {ending.code} after {len(rows)} requests: {shorten(ending.stderr, 300)}")
    return [Result(int(status), error, "Timeout" in error) for status, error in rows]


def run_test_file(hyperscale: str, case: Case, requests: list[Request], folder: Path) -> list[Result]:
    test = {
        "secrets": {"password": {"env": "PASSWORD"}},
        "defaults": {"timeout": TIMEOUT, "net": {"resolve": LOOPBACK}, "tls": yaml_tls(case, folder)},
        "workflows": {"w": workflow([yaml_step(case, request) for request in requests])},
    }
    (folder / "test.yaml").write_text(json.dumps(test, indent=1))

    # Where the requests should succeed, the check before the load must pass too.
    flags = [] if case.expected is Expected.SUCCESS else ["--force"]
    command = [hyperscale, "run", "test.yaml", "--quiet", *OUTPUT_FLAGS, *flags]
    ending = start_in(folder, command, {"PASSWORD": case.password}).wait(LIMIT_SECONDS)
    (folder / "yaml.txt").write_text(ending.output)

    calls = read_calls(folder)
    if len(calls) != len(requests):
        raise DidNotRun(f"exit code {ending.code} after {len(calls)} requests: {shorten(ending.stderr, 300)}")

    errors = read_last_errors(folder)
    return [Result(call.status, errors.get(call.step, ""), call.outcome == "timeout") for call in calls]


def yaml_tls(case: Case, folder: Path) -> Json:
    settings: Json = {"insecure": True} if case.insecure else {"ca": case.ca_file}
    if case.has_certificate_per_host:
        settings["certs"] = [{"hosts": [HOSTS[user]], **yaml_identity(case, user, folder)} for user in case.users]
    elif case.client_certificate:
        settings |= yaml_identity(case, case.users[0], folder)
    return settings | case.yaml_tls


def yaml_identity(case: Case, user: str, folder: Path) -> Json:
    identity = export_identity(folder, user, case.key_format)
    if "password" in identity:
        identity["password"] = "${secrets.password}"
    return identity


def yaml_step(case: Case, request: Request) -> Json:
    step: Json = {"name": request.label, request.method.lower(): request.url}
    if request.method == "POST":
        step["text"] = BODY
    if case.auth:
        step["auth"] = {case.auth: {"user": case.login_name(request.user), "password": "${secrets.password}"}}
    return step
