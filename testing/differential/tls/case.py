"""Describes one setup: the server, the settings of its clients, and what should happen."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Literal

from ..reports import Json

# The clients map both names to the loopback address.
HOSTS = {"ann": "shop.test", "bob": "admin.test"}
PASSWORD = "open-sesame"
NTLM_DOMAIN = "SHOP"

KeyFormat = Literal["pem", "der", "encrypted-pem", "encrypted-pkcs8", "encrypted-der", "pkcs12", "pkcs12-legacy"]


class Expected(Enum):
    SUCCESS = auto()
    # The client must not send a request to this server.
    REFUSAL = auto()
    # The server must answer each request with 401.
    UNAUTHORIZED = auto()
    # k6 fails here. Hyperscale may succeed or fail, but must not wait for its timeout.
    NO_TIMEOUT = auto()


@dataclass(frozen=True)
class Certificate:
    key: str = "P-256"  # A curve, or an argument of `openssl req -newkey`.
    signature: str = "-sha256"  # Flags of `openssl x509`.
    issuer: Literal["ca", "intermediate", "other-ca", "self"] = "ca"
    names: str = ",".join(f"DNS:{host}" for host in HOSTS.values())
    days: int = 2
    usage: str = "serverAuth,clientAuth"


@dataclass(frozen=True)
class Case:
    expected: Expected = Expected.SUCCESS
    cause: str = ""  # A regular expression that the error message of a refusal must contain.

    # The server.
    versions: str = "TLSv1.2 TLSv1.3"  # Empty for plain HTTP.
    ciphers: str = "DEFAULT"
    curves: str = "X25519:P-256:P-384:P-521"
    http2: bool = False
    certificate: Certificate = field(default_factory=Certificate)
    ca_key: str = "P-256"
    directives: str = ""
    requires_certificate: bool = False
    auth: Literal["basic", "digest", "ntlm"] | None = None

    # The clients. Scripts always get PEM files, because k6 reads no other format.
    users: tuple[str, ...] = ("ann",)  # They take turns.
    password: str = PASSWORD
    first_method: str = "GET"
    client_certificate: Certificate | None = None
    key_format: KeyFormat = "pem"
    ca_file: str = "trusted.pem"
    host: str = HOSTS["ann"]
    insecure: bool = False
    script_options: Json = field(default_factory=dict)
    yaml_tls: Json = field(default_factory=dict)
    scripts_only: bool = False  # Test files have no counterpart of the case's `script_options`.
    with_locustfile: bool = False

    @property
    def has_certificate_per_host(self) -> bool:
        return self.client_certificate is not None and len(self.users) > 1

    def applies_to(self, client: str) -> bool:
        if client == "locustfile":
            return self.with_locustfile
        if client == "k6":
            # k6 cuts Apache's nonce at its `=`, and never logs in. The server's log is the only reference then.
            return self.auth != "digest"
        return client != "yaml" or not self.scripts_only

    def login_name(self, user: str) -> str:
        return f"{NTLM_DOMAIN}\\{user}" if self.auth == "ntlm" else user
