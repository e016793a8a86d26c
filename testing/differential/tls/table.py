"""The setups. k6 runs them too, so a wrong expectation fails its case."""

from dataclasses import replace

from .case import Case, Certificate, Expected

RSA = Certificate(key="rsa:2048")
BOTH_USERS = ("ann", "bob")


def on_path(directive: str) -> str:
    """Apache applies a path's TLS settings by renegotiating, after it has read the request."""
    return f"<Location /secure>\n{directive}\n</Location>"


def rsa_key_exchange(openssl_name: str, iana_name: str) -> Case:
    """k6 offers these ciphers only if the script names them."""
    return replace(TLS12, ciphers=openssl_name, certificate=RSA, script_options={"tlsCipherSuites": [iana_name]})


def old_version(openssl_name: str, number: float) -> Case:
    options = {"tlsVersion": {"min": f"tls{number}", "max": "tls1.2"}}
    return Case(versions=openssl_name, certificate=RSA, script_options=options, yaml_tls={"min": number})


def refused(case: Case, cause: str = "") -> Case:
    return replace(case, expected=Expected.REFUSAL, cause=cause)


def bad_certificates(name: str, case: Case) -> dict[str, Case]:
    """The cause shows that the client has verified the certificate, and has not merely failed to reach the server."""
    wrong_name = replace(case, certificate=replace(case.certificate, names="DNS:other.test"))
    unknown_ca = replace(case, certificate=replace(case.certificate, issuer="other-ca"))
    expired = replace(case, certificate=replace(case.certificate, days=-1))
    return {
        f"{name}-wrong-name": refused(wrong_name, WRONG_NAME),
        f"{name}-unknown-ca": refused(unknown_ca, r"unknown (authority|CA|issuer)"),
        f"{name}-expired": refused(expired, "expired"),
        f"{name}-insecure": replace(unknown_ca, insecure=True),
    }


WRONG_NAME = r"valid for|doesn't match hostname|does not include this host"
TLS12 = Case(versions="TLSv1.2")
CBC = replace(TLS12, ciphers="ECDHE-ECDSA-AES128-SHA")
P521 = Case(certificate=Certificate(key="P-521"))
RSA_EXCHANGE = rsa_key_exchange("AES128-GCM-SHA256", "TLS_RSA_WITH_AES_128_GCM_SHA256")
SELF_SIGNED = Case(certificate=Certificate(issuer="self"))
MUTUAL = Case(requires_certificate=True, client_certificate=Certificate())
MUTUAL_CBC = replace(CBC, requires_certificate=True, client_certificate=Certificate())
RENEGOTIATION = replace(TLS12, directives=on_path("SSLVerifyClient require"), client_certificate=Certificate())
OPTIONAL_RENEGOTIATION = replace(TLS12, directives=on_path("SSLVerifyClient optional"))
# A locustfile has no option that maps host names.
WITH_LOCUSTFILE = replace(
    OPTIONAL_RENEGOTIATION, with_locustfile=True, host="127.0.0.1", certificate=Certificate(names="IP:127.0.0.1")
)
NTLM = Case(auth="ntlm")

ON_BOTH = {
    "tls12": TLS12,
    "tls13": Case(versions="TLSv1.3"),
    "http2": Case(http2=True),
    "cbc": CBC,
    "cbc-rsa": replace(CBC, ciphers="ECDHE-RSA-AES256-SHA", certificate=RSA),
    "rsa-exchange": RSA_EXCHANGE,
    "p521": P521,
    "p521-http2": replace(P521, http2=True),
    "p521-exchange": Case(curves="P-521"),
    "mutual": MUTUAL,
    "mutual-cbc": MUTUAL_CBC,
    "basic": Case(auth="basic", users=BOTH_USERS),
    **bad_certificates("cbc", CBC),
}

ON_NGINX = {
    # Versions and ciphers.
    "tls10": old_version("TLSv1", 1.0),
    "tls11": old_version("TLSv1.1", 1.1),
    "tls10-unasked": refused(Case(versions="TLSv1")),
    "chacha20": replace(TLS12, ciphers="ECDHE-ECDSA-CHACHA20-POLY1305"),
    "rsa-exchange-cbc": rsa_key_exchange("AES256-SHA", "TLS_RSA_WITH_AES_256_CBC_SHA"),
    "cbc-post-first": replace(CBC, first_method="POST"),
    "cbc-no-keep-alive": replace(CBC, directives="keepalive_timeout 0;", yaml_tls={"resume": True}),
    "cbc-below-minimum": refused(replace(CBC, script_options={"tlsVersion": "tls1.3"}, yaml_tls={"min": 1.3})),
    "cbc-not-in-cipher-suites": refused(replace(CBC, script_options=RSA_EXCHANGE.script_options, scripts_only=True)),
    "no-encryption": refused(replace(TLS12, ciphers="eNULL")),
    "anonymous-cipher": refused(replace(TLS12, ciphers="aNULL")),
    # Server certificates.
    "p384": Case(certificate=Certificate(key="P-384"), curves="P-384"),
    "ed25519": Case(certificate=Certificate(key="ed25519")),
    "p521-tls12": replace(P521, versions="TLSv1.2"),
    "p521-ca": Case(ca_key="P-521"),
    "ecdsa-sha512": Case(certificate=Certificate(signature="-sha512")),
    "rsa-pss": Case(
        ca_key="rsa:2048", certificate=Certificate(signature="-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:32")
    ),
    "rsa1024": Case(certificate=Certificate(key="rsa:1024")),
    "rsa1024-insecure": Case(certificate=Certificate(key="rsa:1024"), insecure=True),
    "self-signed": SELF_SIGNED,
    "der-ca": Case(ca_file="trusted.cer"),
    "cbc-intermediate": replace(CBC, certificate=Certificate(issuer="intermediate")),
    "cbc-wildcard": replace(CBC, certificate=Certificate(names="DNS:*.shop.test"), host="www.shop.test"),
    "cbc-ip-address": replace(CBC, certificate=Certificate(names="IP:127.0.0.1"), host="127.0.0.1"),
    # Server certificates that no client may accept.
    **bad_certificates("tls13", Case()),
    **bad_certificates("p521", P521),
    **bad_certificates("rsa-exchange", RSA_EXCHANGE),
    "self-signed-wrong-name": refused(replace(SELF_SIGNED, host="www.shop.test"), WRONG_NAME),
    "cbc-wrong-ip-address": refused(replace(CBC, host="127.0.0.1"), WRONG_NAME),
    "cbc-wrong-usage": refused(replace(CBC, certificate=Certificate(usage="clientAuth"))),
    "sha1-signature": refused(Case(certificate=Certificate(signature="-sha1"))),
    "cbc-md5-signature": refused(replace(CBC, ca_key="rsa:2048", certificate=Certificate(signature="-md5"))),
    # Client certificates.
    "mutual-p521": replace(MUTUAL, client_certificate=Certificate(key="P-521")),
    "mutual-der": replace(MUTUAL, key_format="der"),
    "mutual-encrypted-pem": replace(MUTUAL, key_format="encrypted-pem"),
    "mutual-encrypted-rsa": replace(MUTUAL, key_format="encrypted-pem", client_certificate=RSA),
    "mutual-encrypted-pkcs8": replace(MUTUAL, key_format="encrypted-pkcs8"),
    "mutual-encrypted-der": replace(MUTUAL, key_format="encrypted-der"),
    "mutual-pkcs12": replace(MUTUAL, key_format="pkcs12"),
    "mutual-pkcs12-legacy": replace(MUTUAL, key_format="pkcs12-legacy", client_certificate=RSA),
    "mutual-pkcs12-chain": replace(MUTUAL, key_format="pkcs12", client_certificate=Certificate(issuer="intermediate")),
    "mutual-cbc-chain": replace(MUTUAL_CBC, client_certificate=Certificate(issuer="intermediate")),
    "mutual-per-host": replace(MUTUAL, users=BOTH_USERS, http2=True),
    "mutual-per-host-cbc": replace(MUTUAL_CBC, users=BOTH_USERS),
}

ON_APACHE = {
    "renegotiation": RENEGOTIATION,
    "renegotiation-optional": OPTIONAL_RENEGOTIATION,
    "renegotiation-optional-post-first": replace(WITH_LOCUSTFILE, first_method="POST"),
    "renegotiation-optional-tls13": replace(WITH_LOCUSTFILE, versions="TLSv1.3", expected=Expected.NO_TIMEOUT),
    "renegotiation-post-first": replace(RENEGOTIATION, first_method="POST"),
    "renegotiation-cbc": replace(RENEGOTIATION, ciphers=CBC.ciphers),
    "renegotiation-pkcs12": replace(RENEGOTIATION, key_format="pkcs12"),
    "renegotiation-digest": replace(RENEGOTIATION, auth="digest"),
    "renegotiation-no-keep-alive": replace(RENEGOTIATION, directives=f"KeepAlive Off\n{RENEGOTIATION.directives}"),
    "renegotiation-for-cipher": replace(TLS12, directives=on_path(f"SSLCipherSuite {CBC.ciphers}")),
    "renegotiation-no-certificate": replace(RENEGOTIATION, client_certificate=None, expected=Expected.NO_TIMEOUT),
    "renegotiation-http2": replace(RENEGOTIATION, http2=True, expected=Expected.NO_TIMEOUT),
    "renegotiation-tls13": replace(RENEGOTIATION, versions="TLSv1.3", expected=Expected.NO_TIMEOUT),
    "digest": Case(auth="digest", users=BOTH_USERS),
    "digest-http2": Case(auth="digest", http2=True, first_method="POST"),
    "digest-wrong-password": Case(auth="digest", password="not-the-one", expected=Expected.UNAUTHORIZED),
    "ntlm": NTLM,
    "ntlm-plain-http": replace(NTLM, versions=""),
    "ntlm-cbc": replace(CBC, auth="ntlm"),
    "ntlm-post-first": replace(NTLM, first_method="POST"),
    "ntlm-two-users": replace(NTLM, users=BOTH_USERS),
    "ntlm-wrong-password": replace(NTLM, password="not-the-one", expected=Expected.UNAUTHORIZED),
}

CASES = {
    **{f"apache-{name}": case for name, case in (ON_BOTH | ON_APACHE).items()},
    **{f"nginx-{name}": case for name, case in (ON_BOTH | ON_NGINX).items()},
}
