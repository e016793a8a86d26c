//! The certificate authority of a cluster, and the certificates that it issues and revokes.
//!
//! The certificate of a node contains a URI, `hyperscale://CLUSTER/DATACENTER/ROLE+ROLE`.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use hyperscale_charset::hex;
use hyperscale_model::Role;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};
use time::OffsetDateTime;

use crate::error::{CertError, disk};
use crate::keys::{self, random_key};

/// DNS name in every node's certificate. Nodes are identified by their URI, not by their address.
pub const NAME: &str = "node.hyperscale";

/// Prefix of the URI with the cluster, datacenter, and roles of a node.
pub const SCHEME: &str = "hyperscale://";

/// File with the key with which gates encrypt the secrets of jobs.
pub const CLUSTER_KEY: &str = "cluster.key";

/// File with the SHA-256 of each revoked certificate, one per line. It may change while nodes run:
/// they check it for each new link, and again while the link is up.
pub const REVOKED: &str = "revoked";

/// Certificates are backdated by this much, for clocks that are behind.
const VALID_BEFORE: Duration = Duration::from_secs(24 * 3_600);

/// Creates a cluster's certificate authority in a directory: `ca.pem`, `ca.key`, the cluster key
/// `cluster.key`, and the gossip key `gossip.key`.
///
/// # Errors
///
/// If there is one already, or the directory cannot be written.
pub fn make_authority(directory: &Path, cluster: &str) -> Result<(), CertError> {
    let (pem, key) = (directory.join("ca.pem"), directory.join("ca.key"));
    if pem.exists() || key.exists() {
        let message = format!("{} already contains a certificate authority", directory.display());
        return Err(CertError::Invalid(message));
    }
    let pair = KeyPair::generate().map_err(|error| cannot_create("the authority's key", &error))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("hyperscale {cluster}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params
        .self_signed(&pair)
        .map_err(|error| cannot_create("the authority's certificate", &error))?;
    fs::create_dir_all(directory).map_err(disk(directory, "cannot create the directory"))?;
    write_secret(&key, &pair.serialize_pem())?;
    for name in [CLUSTER_KEY, keys::CURRENT] {
        write_secret(&directory.join(name), &hex::encode(&random_key()?))?;
    }
    fs::write(&pem, certificate.pem()).map_err(disk(&pem, "cannot write the file"))
}

/// Creates a node's certificate in a directory: `node.pem` and `node.key`, with copies of `ca.pem`,
/// the revocation list, the gossip keys, and for a gate `cluster.key`.
///
/// # Errors
///
/// If the authority cannot be read or the directory cannot be written.
pub fn make_node(
    authority: &Path,
    directory: &Path,
    cluster: &str,
    datacenter: &str,
    roles: &[Role],
    valid: Duration,
) -> Result<(), CertError> {
    for (what, name) in [("cluster", cluster), ("datacenter", datacenter)] {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if name.is_empty() || !name.chars().all(is_plain) {
            let message = format!(
                "invalid {what} name `{name}`: only letters, digits, `-`, `_`, and `.` are allowed"
            );
            return Err(CertError::Invalid(message));
        }
    }
    let read =
        |path: &Path| hyperscale_charset::read(path).map_err(disk(path, "cannot read the file"));
    let ca_pem = read(&authority.join("ca.pem"))?;
    let ca_key = KeyPair::from_pem(&read(&authority.join("ca.key"))?)
        .map_err(|error| cannot_create("the authority's key", &error))?;
    let issuer = Issuer::from_ca_cert_pem(&ca_pem, &ca_key)
        .map_err(|error| cannot_create("the authority's certificate", &error))?;
    let roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    let uri = format!("{SCHEME}{cluster}/{datacenter}/{}", roles.join("+"));
    let mut params = CertificateParams::new(vec![NAME.to_owned()])
        .map_err(|error| cannot_create("the node's certificate", &error))?;
    let uri = uri.try_into().map_err(|error| cannot_create("the node's certificate", &error))?;
    params.subject_alt_names.push(SanType::URI(uri));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, roles.join("+"));
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - VALID_BEFORE, now + valid);
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let pair = KeyPair::generate().map_err(|error| cannot_create("the node's key", &error))?;
    let certificate = params
        .signed_by(&pair, &issuer)
        .map_err(|error| cannot_create("the node's certificate", &error))?;
    fs::create_dir_all(directory).map_err(disk(directory, "cannot create the directory"))?;
    write_secret(&directory.join("node.key"), &pair.serialize_pem())?;
    for (name, text) in [("node.pem", certificate.pem()), ("ca.pem", ca_pem)] {
        let path = directory.join(name);
        fs::write(&path, text).map_err(disk(&path, "cannot write the file"))?;
    }
    let revoked = authority.join(REVOKED);
    if revoked.exists() {
        let path = directory.join(REVOKED);
        fs::write(&path, read(&revoked)?).map_err(disk(&path, "cannot write the file"))?;
    }
    let is_gate = roles.contains(&Role::Gate.as_str());
    for name in keys::FILES.into_iter().chain(is_gate.then_some(CLUSTER_KEY)) {
        let shared = authority.join(name);
        if shared.exists() {
            write_secret(&directory.join(name), &read(&shared)?)?;
        }
    }
    Ok(())
}

/// Adds a node's certificate to the authority's revocation list, and returns the list's path. Other
/// nodes refuse links with that certificate once the list is copied to their directories.
///
/// # Errors
///
/// If the certificate cannot be read or the file cannot be written.
pub fn revoke(authority: &Path, certificate: &Path) -> Result<PathBuf, CertError> {
    let text =
        hyperscale_charset::read(certificate).map_err(disk(certificate, "cannot read the file"))?;
    let first = CertificateDer::pem_slice_iter(text.as_bytes()).next();
    let Some(Ok(first)) = first else {
        let message = format!("{} does not contain a certificate", certificate.display());
        return Err(CertError::Invalid(message));
    };
    let path = authority.join(REVOKED);
    let mut known = match hyperscale_charset::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(disk(&path, "cannot read the file")(error)),
    };
    known.push_str(&format!("{} {}\n", fingerprint(&first), certificate.display()));
    fs::write(&path, known).map_err(disk(&path, "cannot write the file"))?;
    Ok(path)
}

/// The SHA-256 of a certificate in DER, as the revocation list has it.
#[must_use]
pub fn fingerprint(certificate: &[u8]) -> String {
    hex::encode(&Sha256::digest(certificate))
}

fn cannot_create(what: &str, error: &dyn std::fmt::Display) -> CertError {
    CertError::Invalid(format!("cannot create or read {what}: {error}"))
}

/// Atomically creates or replaces a key file that only its owner can read.
fn write_secret(path: &PathBuf, text: &str) -> Result<(), CertError> {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    let write = || -> io::Result<()> {
        // Write and rename, so that readers never see a partial key or the old file's permissions.
        let temporary = path.with_extension("key.part");
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let mut options = fs::OpenOptions::new();
        let mut file = options.write(true).create_new(true).mode(0o600).open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    write().map_err(disk(path, "cannot write the key"))
}
