"""Starts Apache or nginx for one case. Each runs as a single process, and both write the same access log."""

import base64
import hashlib
import os
from abc import abstractmethod
from dataclasses import dataclass

from ..daemons import Program, Server
from ..processes import output_of
from ..reports import Runner
from .case import HOSTS, NTLM_DOMAIN, PASSWORD, Case

REALM = "shop"
APACHE_MODULES = "mpm_event ssl http2 headers authn_core authn_file authz_core authz_user auth_basic auth_digest"


@dataclass(frozen=True)
class LoggedRequest:
    label: str
    status: str
    certificate: str  # The subject, or a dash.
    user: str  # Or a dash.


class WebServer(Server):
    def __init__(self, runner: Runner, case: Case) -> None:
        self.case = case
        super().__init__(runner)

    @abstractmethod
    def configure(self) -> list[str]:
        """Writes the configuration, and returns the command."""

    def launch(self) -> None:
        (self.directory / "log").touch()
        (self.directory / "site").mkdir()
        (self.directory / "site/secure").write_text("welcome")
        (self.directory / "users").write_text("".join(f"{self.password_line(user)}\n" for user in HOSTS))
        command = self.configure()

        if os.geteuid() == 0:
            output_of("chown", "-R", "nobody", self.directory)
        # k6 takes the user's domain from the name that the server announces.
        ntlm = {"NTLM_USER_FILE": self.directory / "users", "NETBIOS_COMPUTER_NAME": NTLM_DOMAIN}
        self.programs = [Program(self.directory, *command, user="nobody", **ntlm)]

    def password_line(self, user: str) -> str:
        if self.case.auth == "ntlm":
            return f"{NTLM_DOMAIN}:{user}:{PASSWORD}"
        if self.case.auth == "digest":
            return f"{user}:{REALM}:" + hashlib.md5(f"{user}:{REALM}:{PASSWORD}".encode()).hexdigest()
        return f"{user}:{{SHA}}" + base64.b64encode(hashlib.sha1(PASSWORD.encode()).digest()).decode()

    def requests(self) -> list[LoggedRequest]:
        lines = (self.directory / "access.log").read_text().splitlines()
        return [LoggedRequest(*line.removeprefix("?").split("|")) for line in lines]


class Apache(WebServer):
    def configure(self) -> list[str]:
        modules = APACHE_MODULES.split() + (["auth_gssapi"] if self.case.auth == "ntlm" else [])
        lines = [f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in modules]
        lines += [
            f"ServerName {self.case.host}",
            f"Listen {self.address}",
            "DefaultRuntimeDir .",
            "PidFile pid",
            "DocumentRoot site",
            "ErrorLog log",
            "LogLevel info",
            'CustomLog access.log "%q|%>s|%{SSL_CLIENT_S_DN}x|%u"',
            "Protocols h2 http/1.1" if self.case.http2 else "Protocols http/1.1",
            *self.tls_directives(),
            *self.auth_directives(),
            self.case.directives,
        ]

        (self.directory / "apache.conf").write_text("\n".join(lines) + "\n")
        return ["apache2", "-X", "-d", str(self.directory), "-f", "apache.conf"]

    def tls_directives(self) -> list[str]:
        if not self.case.versions:
            return []
        return [
            "SSLEngine on",
            "SSLProtocol " + " ".join(f"+{version}" for version in self.case.versions.split()),
            f"SSLCipherSuite {self.case.ciphers}:@SECLEVEL=0",
            f"SSLOpenSSLConfCmd Curves {self.case.curves}",
            "SSLCertificateFile server.pem",
            "SSLCertificateKeyFile server.key",
            "SSLCACertificateFile ca.pem",
            "SSLVerifyDepth 2",
            "SSLVerifyClient require" if self.case.requires_certificate else "SSLVerifyClient none",
        ]

    def auth_directives(self) -> list[str]:
        if not self.case.auth:
            return []
        if self.case.auth == "ntlm":
            scheme = ["AuthType GSSAPI", "GssapiAllowedMech ntlmssp", "GssapiConnectionBound On"]
        else:
            scheme = [f"AuthType {self.case.auth}", "AuthUserFile users"]
        return ["<Location /secure>", *scheme, f"AuthName {REALM}", "Require valid-user", "</Location>"]


class Nginx(WebServer):
    def configure(self) -> list[str]:
        case = self.case
        lines = [
            "daemon off; master_process off; pid pid; error_log log info; events {}",
            "http {",
            *(f"{kind}_temp_path temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")),
            "log_format requests $args|$status|$ssl_client_s_dn|$remote_user;",
            "server {",
            f"listen {self.address} {'ssl' if case.versions else ''} {'http2' if case.http2 else ''};",
            "access_log access.log requests;",
            f"ssl_protocols {case.versions};" if case.versions else "",
            f"ssl_ciphers {case.ciphers}:@SECLEVEL=0;",
            f"ssl_ecdh_curve {case.curves};",
            "ssl_certificate server.pem; ssl_certificate_key server.key;",
            "ssl_client_certificate ca.pem; ssl_verify_depth 2;",
            "ssl_verify_client on;" if case.requires_certificate else "",
            f"auth_basic {REALM}; auth_basic_user_file users;" if case.auth else "",
            case.directives,
            # A file would refuse POST, and a direct `return` would skip the authentication.
            "location / { try_files /missing @welcome; }",
            "location @welcome { return 200 welcome; }",
            "}}",
        ]

        (self.directory / "nginx.conf").write_text("\n".join(lines) + "\n")
        return ["nginx", "-p", str(self.directory), "-e", "stderr", "-c", "nginx.conf"]
