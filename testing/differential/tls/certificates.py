"""Writes the keys and certificates of a case with the `openssl` program, as an administrator would."""

from pathlib import Path

from ..processes import output_of
from ..reports import Json
from .case import PASSWORD, Case, Certificate, KeyFormat


def write_certificates(case: Case, folder: Path) -> None:
    """Writes NAME.pem and NAME.key for the server and each user, and what the clients trust into trusted.pem."""
    issuer = case.certificate.issuer
    self_sign(folder, "ca", case.ca_key)
    if issuer == "other-ca":
        self_sign(folder, issuer, case.ca_key)
    if issuer == "intermediate" or (case.client_certificate and case.client_certificate.issuer == "intermediate"):
        issue(folder, "intermediate", Certificate(), "basicConstraints=critical,CA:TRUE")

    issue_leaf(folder, "server", case.certificate)
    if case.client_certificate:
        for user in case.users:
            issue_leaf(folder, user, case.client_certificate)

    trusted = "server" if issuer == "self" else "ca"
    openssl(folder, f"x509 -in {trusted}.pem -out trusted.pem")
    openssl(folder, f"x509 -in {trusted}.pem -outform DER -out trusted.cer")


def export_identity(folder: Path, user: str, key_format: KeyFormat) -> Json:
    """Converts a user's certificate and key, and returns the `tls` settings that name the files."""
    certificate = f"{user}.pem"
    key = f"{user}.key"
    if key_format == "pem":
        return {"cert": certificate, "key": key}

    if key_format == "der":
        openssl(folder, f"x509 -in {certificate} -outform DER -out {user}.cer")
        openssl(folder, f"pkey -in {key} -outform DER -out {user}.der")
        return {"cert": f"{user}.cer", "key": f"{user}.der"}

    encryption = f"-passout pass:{PASSWORD}"
    if key_format in ("pkcs12", "pkcs12-legacy"):
        legacy = "-legacy" if key_format == "pkcs12-legacy" else ""
        openssl(folder, f"pkcs12 -export {legacy} -in {certificate} -inkey {key} {encryption} -out {user}.p12")
        return {"cert": f"{user}.p12", "password": PASSWORD}

    command = {
        "encrypted-pem": "pkey -traditional -aes256",
        "encrypted-pkcs8": "pkcs8 -topk8",
        "encrypted-der": "pkcs8 -topk8 -outform DER",
    }[key_format]
    openssl(folder, f"{command} -in {key} {encryption} -out {user}-encrypted.key")
    return {"cert": certificate, "key": f"{user}-encrypted.key", "password": PASSWORD}


def issue_leaf(folder: Path, name: str, certificate: Certificate) -> None:
    names = f"subjectAltName={certificate.names}"
    if certificate.issuer == "self":
        self_sign(folder, name, certificate.key, f"-addext {names}")
    else:
        issue(folder, name, certificate, f"{names}\nextendedKeyUsage={certificate.usage}")


def self_sign(folder: Path, name: str, key: str, flags: str = "") -> None:
    """OpenSSL marks such a certificate as a CA."""
    openssl(folder, f"req -x509 {new_key_flags(name, key)} {flags} -out {name}.pem")


def issue(folder: Path, name: str, certificate: Certificate, extensions: str) -> None:
    (folder / f"{name}.ext").write_text(extensions)
    openssl(folder, f"req {new_key_flags(name, certificate.key)} -out {name}.csr")

    signer = f"-CA {certificate.issuer}.pem -CAkey {certificate.issuer}.key {certificate.signature}"
    chain = openssl(folder, f"x509 -req -in {name}.csr {signer} -days {certificate.days} -extfile {name}.ext")
    if certificate.issuer == "intermediate":
        chain += (folder / "intermediate.pem").read_text()
    (folder / f"{name}.pem").write_text(chain)


def new_key_flags(name: str, key: str) -> str:
    algorithm = f"ec -pkeyopt ec_paramgen_curve:{key}" if key.startswith("P-") else key
    return f"-newkey {algorithm} -nodes -keyout {name}.key -subj /CN={name}"


def openssl(folder: Path, arguments: str) -> str:
    return output_of("openssl", *arguments.split(), cwd=folder)
