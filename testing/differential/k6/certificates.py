"""A certificate authority that issues a certificate for each name that a client asks for."""

import re
import socket
import ssl
import threading
from pathlib import Path

from ..processes import output_of

SO_ORIGINAL_DST = 80
NEW_CERTIFICATE = ("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


class Authority:
    def __init__(self, folder: Path) -> None:
        self.folder, self.certificate, self.key = folder, folder / "ca.pem", folder / "ca.key"
        self.issued: dict[str, ssl.SSLContext] = {}
        self.lock = threading.Lock()
        output_of(*NEW_CERTIFICATE, "-subj", "/CN=Conformance", "-keyout", self.key, "-out", self.certificate)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.sni_callback = self.choose

    def choose(self, stream: ssl.SSLSocket | ssl.SSLObject, name: str | None, _: object) -> None:
        assert isinstance(stream, ssl.SSLSocket)
        if name and re.fullmatch(r"[\w.-]+", name):
            subject = f"DNS:{name}"
        else:
            subject = f"IP:{socket.inet_ntoa(stream.getsockopt(socket.IPPROTO_IP, SO_ORIGINAL_DST, 16)[4:8])}"
        with self.lock:
            if subject not in self.issued:
                self.issued[subject] = self.issue(subject)
            stream.context = self.issued[subject]

    def issue(self, subject: str) -> ssl.SSLContext:
        certificate, key = self.folder / "server.pem", self.folder / "server.key"
        output_of(
            *(*NEW_CERTIFICATE, "-subj", "/CN=Server", "-CA", self.certificate, "-CAkey", self.key),
            *("-addext", f"subjectAltName={subject}", "-addext", "basicConstraints=CA:FALSE"),
            *("-keyout", key, "-out", certificate),
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        return context
