"""Starts the real servers. Apart from addresses, paths, and the pages in `apps`, they keep their defaults."""

import http.client
import shutil
import signal
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from ..processes import CannotCompare, Command, start_in, until
from ..tls.certificates import self_sign
from .case import REQUESTS_BEFORE_GOAWAY, Case, Setup
from .connections import READINESS_TARGET
from .network import Endpoint, unused_host

APPS = Path(__file__).with_name("apps")
TOMCAT_HOME = Path("/usr/share/tomcat10")

PORT = 8000
# Tomcat listens on all addresses of the namespace, so no other server can have its port.
TOMCAT_PORT = 8080
REPLICA_PORTS = (8001, 8002, 8003, 8004)
BROKEN_PORT = 8003

APACHE_MAX_WORKERS = 150
NGINX_LOG_FORMAT = "$remote_port $msec $request_time $status $request_uri"
NGINX_PAGES = """
    location /ok { echo ok; }
    location /error { return 500 broken; }
    location /close { keepalive_timeout 0; echo ok; }
    location /slow { echo_sleep 0.3; echo ok; }
    location /hang { echo_sleep 2.5; echo ok; }
"""
NGINX_DIRECTIVES = {
    Setup.NGINX_GOAWAY: f"keepalive_requests {REQUESTS_BEFORE_GOAWAY};",
    Setup.NGINX_IDLE: "keepalive_timeout 5s;",
    Setup.NGINX_ACCOUNTS: "limit_req zone=accounts burst=10 nodelay; limit_req_status 429;",
}


@dataclass(frozen=True)
class Target:
    endpoint: Endpoint
    # Only a server with TLS has an access log, because the capture shows all other requests.
    access_log: Path | None = None

    @property
    def url(self) -> str:
        return f"{'https' if self.access_log else 'http'}://{self.endpoint}"


class Servers:
    """Gives each run a new server. Only Tomcat is shared, because it starts slowly and has threads to spare."""

    def __init__(self, shared_folder: Path, until_end: ExitStack) -> None:
        self.shared_folder = shared_folder
        self.until_end = until_end
        # Servers start one at a time, so that they leave a core to the tests that are running.
        self.start_lock = threading.Lock()

    def start_tomcat(self) -> None:
        """Must be called before the first case that needs Tomcat."""
        command = configure_tomcat(self.shared_folder)
        variables = {"CATALINA_BASE": str(self.shared_folder), "JAVA_OPTS": "-XX:TieredStopAtLevel=1"}
        self.until_end.enter_context(running(self.shared_folder, "tomcat", command, variables))
        await_page(Target(Endpoint("127.0.0.1", TOMCAT_PORT)), self.shared_folder)

    @contextmanager
    def serve(self, case: Case, folder: Path) -> Iterator[Target]:
        if case.setup is Setup.TOMCAT:
            yield Target(Endpoint(unused_host(), TOMCAT_PORT))
            return

        endpoint = Endpoint(unused_host(), PORT)
        target = Target(endpoint, folder / "access.log" if case.setup.has_http2 else None)
        with ExitStack() as programs:
            with self.start_lock:
                for name, command in configure(case, endpoint, folder).items():
                    programs.enter_context(running(folder, name, command, own_directories(folder)))
                if case.setup is Setup.NODE:
                    until("all of Node's processes listen", (folder / "ready").exists)
                await_page(target, folder)
            yield target


def own_directories(folder: Path) -> dict[str, str]:
    """Keeps gunicorn's control socket out of the user's home, where all instances would share it."""
    return {"HOME": str(folder), "XDG_RUNTIME_DIR": str(folder)}


@contextmanager
def running(folder: Path, name: str, command: Command, variables: Mapping[str, str]) -> Iterator[None]:
    try:
        process = start_in(folder, command, variables)
    except FileNotFoundError as error:
        raise CannotCompare(f"cannot find the program {command[0]}") from error

    try:
        yield
        if process.child.poll() is not None:
            raise CannotCompare(f"{name} has exited during the test; see {folder / name}.log")
    finally:
        # Apache removes its shared memory only if it ends in an orderly way.
        process.child.send_signal(signal.SIGTERM)
        (folder / f"{name}.log").write_text(process.wait(10).output)


def await_page(target: Target, folder: Path) -> None:
    def is_served() -> bool:
        host = str(target.endpoint)
        if target.access_log:
            context = ssl.create_default_context(cafile=folder / "server.pem")
            client: http.client.HTTPConnection = http.client.HTTPSConnection(host, timeout=30, context=context)
        else:
            client = http.client.HTTPConnection(host, timeout=30)

        try:
            client.request("GET", READINESS_TARGET)
            return client.getresponse().read().strip() == b"ok"
        finally:
            client.close()

    try:
        until("the server responds", is_served, 60)
    except TimeoutError as error:
        raise CannotCompare(f"the server does not respond ({error.__cause__}); see its log in {folder}") from error


def configure(case: Case, endpoint: Endpoint, folder: Path) -> dict[str, Command]:
    """Writes the files of a server, and returns the commands of its programs by name."""
    port = str(endpoint.port)
    if case.setup is Setup.GUNICORN:
        shutil.copy(APPS / "python_app.py", folder)
        return {"gunicorn": ["gunicorn", "--bind", str(endpoint), "python_app:wsgi"]}
    if case.setup is Setup.UVICORN:
        shutil.copy(APPS / "python_app.py", folder)
        address = ["--host", endpoint.host, "--port", port]
        return {"uvicorn": ["uvicorn", *address, "--no-access-log", "python_app:asgi"]}
    if case.setup is Setup.NODE:
        return {"node": ["node", APPS / "cluster.mjs", endpoint.host, port]}
    if case.setup is Setup.APACHE:
        return {"apache": configure_apache(case, endpoint, folder)}
    if case.setup in (Setup.HAPROXY, Setup.HAPROXY_BROKEN):
        replicas = configure_replicas(case, endpoint.host, folder)
        return {"replicas": replicas, "haproxy": configure_haproxy(endpoint, folder)}

    return {"nginx": configure_http2(case, endpoint, folder)}


def configure_apache(case: Case, endpoint: Endpoint, folder: Path) -> Command:
    # Apache adds only a few workers each second, so a test would mostly measure how it forks.
    workers = min(APACHE_MAX_WORKERS, case.load.vus * case.requests_per_iteration + 10)
    modules = ("mpm_prefork", "authz_core", "lua")
    lines = [
        *(f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in modules),
        f"ServerName localhost\nListen {endpoint}",
        "DefaultRuntimeDir .\nPidFile pid\nErrorLog error.log\nDocumentRoot .",
        "User www-data\nGroup www-data",
        f"MaxRequestWorkers {APACHE_MAX_WORKERS}",  # Debian's limit.
        f"StartServers {workers}\nMaxSpareServers {APACHE_MAX_WORKERS}",
        f"LuaMapHandler ^/ {folder}/apache.lua",
    ]
    (folder / "apache.conf").write_text("\n".join(lines) + "\n")
    shutil.copy(APPS / "apache.lua", folder)

    # If root starts Apache, its workers read the page as another user.
    for path in (folder.parent, folder, folder / "apache.lua"):
        path.chmod(0o755)
    return ["apache2", "-d", folder, "-f", "apache.conf", "-DFOREGROUND"]


def configure_haproxy(endpoint: Endpoint, folder: Path) -> Command:
    lines = [
        "defaults",
        "  mode tcp",
        "  timeout connect 5s\n  timeout client 50s\n  timeout server 50s",  # Debian's timeouts.
        "listen service",
        f"  bind {endpoint}",
        *(f"  server replica-{port} {endpoint.host}:{port}" for port in REPLICA_PORTS),
    ]
    (folder / "haproxy.cfg").write_text("\n".join(lines) + "\n")
    # Without a limit, HAProxy allocates memory for as many connections as the system allows.
    return ["haproxy", "-db", "-n", "500", "-f", "haproxy.cfg"]


def configure_replicas(case: Case, host: str, folder: Path) -> Command:
    blocks = ["access_log off;", "add_header x-replica $server_port always;"]
    for port in REPLICA_PORTS:
        is_broken = case.setup is Setup.HAPROXY_BROKEN and port == BROKEN_PORT
        pages = NGINX_PAGES.replace("echo ok;", "echo_status 500; echo broken;") if is_broken else NGINX_PAGES
        blocks.append(f"server {{ listen {host}:{port}; {pages} }}")
    return configure_nginx(blocks, folder)


def configure_http2(case: Case, endpoint: Endpoint, folder: Path) -> Command:
    self_sign(folder, "server", "P-256", f"-addext subjectAltName=IP:{endpoint.host}")
    backend = Endpoint(endpoint.host, REPLICA_PORTS[0])
    blocks = [
        f"log_format requests '{NGINX_LOG_FORMAT}';",
        "access_log access.log requests;",
        "limit_req_zone $http_authorization zone=accounts:1m rate=5r/s;",
        "server {",
        f"listen {endpoint} ssl http2;",
        "ssl_certificate server.pem; ssl_certificate_key server.key;",
        "ssl_protocols TLSv1.2 TLSv1.3;",  # Debian enables TLS 1.3.
        NGINX_DIRECTIVES.get(case.setup, ""),
        NGINX_PAGES,
        # nginx logs an abandoned request reliably only if it has passed the request on.
        f"location = /hang {{ proxy_pass http://{backend}; }}",
        "}",
        f"server {{ listen {backend}; access_log off; {NGINX_PAGES} }}",
    ]
    return configure_nginx(blocks, folder)


def configure_nginx(blocks: list[str], folder: Path) -> Command:
    lines = [
        "load_module /usr/lib/nginx/modules/ngx_http_echo_module.so;",
        "daemon off; master_process off; pid pid; error_log error.log; events {}",
        "http {",
        *(f"{kind}_temp_path temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")),
        *blocks,
        "}",
    ]
    (folder / "nginx.conf").write_text("\n".join(lines) + "\n")
    return ["nginx", "-p", folder, "-e", "stderr", "-c", "nginx.conf"]


def configure_tomcat(folder: Path) -> Command:
    if not TOMCAT_HOME.is_dir():
        raise CannotCompare(f"cannot find Tomcat in {TOMCAT_HOME}")

    shutil.copytree(TOMCAT_HOME / "etc", folder / "conf")
    application = folder / "webapps/ROOT"
    for directory in (application / "WEB-INF", folder / "logs", folder / "temp"):
        directory.mkdir(parents=True)

    shutil.copy(APPS / "tomcat.jsp", application)
    name = "<servlet-name>pages</servlet-name>"
    servlet = f"<servlet>{name}<jsp-file>/tomcat.jsp</jsp-file></servlet>"
    mapping = f"<servlet-mapping>{name}<url-pattern>/</url-pattern></servlet-mapping>"
    (application / "WEB-INF/web.xml").write_text(f"<web-app>{servlet}{mapping}</web-app>")
    return [TOMCAT_HOME / "bin/catalina.sh", "run"]
