//! The certificate authority of a cluster, and the certificates that it issues.

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use hyperscale_model::Role;
use hyperscale_system::files::{create_private, rename};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};
use time::OffsetDateTime;

use crate::error::{CertError, disk};
use crate::files::{read_text, remove_if_exists, write_text};
use crate::keys::{self, random_key};
use crate::subject::{Subject, TOKEN_PREFIX};

/// DNS name in every node's certificate. Nodes are identified by their URI, not by their address.
pub const NODE_DNS_NAME: &str = "node.hyperscale";

/// Prefix of the URI with the cluster, datacenter, and roles of a node.
pub const NODE_URI_SCHEME: &str = "hyperscale://";

/// File with the key with which gates encrypt the secrets of jobs.
pub const CLUSTER_KEY_FILE: &str = "cluster.key";

/// File with the SHA-256 of each revoked certificate, one per line. It may change while nodes run:
/// they check it for each new link, and again while the link is up.
pub const REVOKED_FILE: &str = "revoked";

/// Certificates are backdated by this much, for clocks that are behind.
pub(crate) const BACKDATED_BY: Duration = Duration::from_secs(24 * 3_600);

/// Creates a cluster's certificate authority in a directory: `ca.pem`, `ca.key`, the cluster key
/// `cluster.key`, and the gossip key `gossip.key`.
///
/// # Errors
///
/// If the directory already contains a CA, or cannot be written.
pub fn make_authority(directory: &Path, cluster: &str) -> Result<(), CertError> {
    let certificate_path = directory.join("ca.pem");
    let key_path = directory.join("ca.key");
    if certificate_path.exists() || key_path.exists() {
        let message = format!("{} already contains a certificate authority", directory.display());
        return Err(CertError::Invalid(message));
    }

    let key_pair =
        KeyPair::generate().map_err(|error| cannot_create("the authority's key", &error))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("hyperscale {cluster}"));
    // A path length of 0 allows no intermediate CAs.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params
        .self_signed(&key_pair)
        .map_err(|error| cannot_create("the authority's certificate", &error))?;

    fs::create_dir_all(directory).map_err(disk(directory, "cannot create the directory"))?;
    write_secret(&key_path, &key_pair.serialize_pem())?;
    for name in [CLUSTER_KEY_FILE, keys::CURRENT] {
        write_secret(&directory.join(name), &const_hex::encode(random_key()?))?;
    }
    write_text(&certificate_path, &certificate.pem())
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
    valid_for: Duration,
) -> Result<(), CertError> {
    let key_pair = generate_node_key()?;
    let subject = Subject::new(cluster, datacenter, roles);
    let certificate = sign_node(authority, &key_pair, &subject, valid_for)?;
    let ca_pem = read_text(&authority.join("ca.pem"))?;

    fs::create_dir_all(directory).map_err(disk(directory, "cannot create the directory"))?;
    write_secret(&directory.join("node.key"), &key_pair.serialize_pem())?;
    write_text(&directory.join("node.pem"), &certificate.pem())?;
    write_text(&directory.join("ca.pem"), &ca_pem)?;
    copy_shared_files(authority, directory, roles)
}

pub(crate) fn generate_node_key() -> Result<KeyPair, CertError> {
    KeyPair::generate().map_err(|error| cannot_create("the node's key", &error))
}

/// Issues a node's certificate for a public key.
pub(crate) fn sign_node(
    authority: &Path,
    public_key: &impl PublicKeyData,
    subject: &Subject,
    valid_for: Duration,
) -> Result<Certificate, CertError> {
    check_name("cluster", &subject.cluster)?;
    check_name("datacenter", &subject.datacenter)?;

    let params = node_params(subject, valid_for)
        .map_err(|error| cannot_create("the node's certificate", &error))?;
    sign(authority, &params, public_key)
}

/// Issues a TLS server's certificate for host names and IP addresses. Returns its chain and its key,
/// both in PEM. No node accepts it for a link, because it has no roles.
pub(crate) fn make_server(authority: &Path, names: Vec<String>) -> Result<[String; 2], CertError> {
    // The key exists only in the memory of one process.
    const VALIDITY: Duration = Duration::from_secs(3_650 * 24 * 3_600);

    let mut params = CertificateParams::new(names)
        .map_err(|error| cannot_create("the API's certificate", &error))?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "hyperscale API");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    set_validity(&mut params, VALIDITY);

    let key_pair = generate_node_key()?;
    Ok([sign(authority, &params, &key_pair)?.pem(), key_pair.serialize_pem()])
}

fn sign(
    authority: &Path,
    params: &CertificateParams,
    public_key: &impl PublicKeyData,
) -> Result<Certificate, CertError> {
    let ca_pem = read_text(&authority.join("ca.pem"))?;
    let ca_key = KeyPair::from_pem(&read_text(&authority.join("ca.key"))?)
        .map_err(|error| cannot_create("the authority's key", &error))?;
    let issuer = Issuer::from_ca_cert_pem(&ca_pem, &ca_key)
        .map_err(|error| cannot_create("the authority's certificate", &error))?;

    params.signed_by(public_key, &issuer).map_err(|error| cannot_create("a certificate", &error))
}

fn set_validity(params: &mut CertificateParams, valid_for: Duration) {
    let now = OffsetDateTime::now_utc();
    params.not_before = now - BACKDATED_BY;
    params.not_after = now + valid_for;
}

/// Checks that a name can be a segment of the URI in a certificate.
///
/// # Errors
///
/// If it has other characters than letters, digits, `-`, `_`, and `.`.
pub fn check_name(what: &str, name: &str) -> Result<(), CertError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || !name.chars().all(is_plain) {
        let message = format!(
            "invalid {what} name `{name}`: only letters, digits, `-`, `_`, and `.` are allowed"
        );
        return Err(CertError::Invalid(message));
    }
    Ok(())
}

/// The content of a node's certificate.
fn node_params(subject: &Subject, valid_for: Duration) -> Result<CertificateParams, rcgen::Error> {
    let Subject { cluster, datacenter, roles, token } = subject;
    let uri = format!("{NODE_URI_SCHEME}{cluster}/{datacenter}/{}", roles.join("+"));

    let mut params = CertificateParams::new(vec![NODE_DNS_NAME.to_owned()])?;
    params.subject_alt_names.push(SanType::URI(uri.try_into()?));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, roles.join("+"));
    if let Some(token) = token {
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, format!("{TOKEN_PREFIX}{token}"));
    }
    set_validity(&mut params, valid_for);

    // A node presents the same certificate when it dials and when it accepts a link.
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    Ok(params)
}

/// Copies the revocation list and the symmetric keys from the CA to a node, if they exist.
fn copy_shared_files(authority: &Path, directory: &Path, roles: &[Role]) -> Result<(), CertError> {
    let revoked = authority.join(REVOKED_FILE);
    if revoked.exists() {
        write_text(&directory.join(REVOKED_FILE), &read_text(&revoked)?)?;
    }

    // Only gates get the key that encrypts the stored secrets of jobs.
    let mut key_files = keys::FILES.to_vec();
    if roles.contains(&Role::Gate) {
        key_files.push(CLUSTER_KEY_FILE);
    }

    for name in key_files {
        let shared = authority.join(name);
        if shared.exists() {
            write_secret(&directory.join(name), &read_text(&shared)?)?;
        }
    }
    Ok(())
}

/// The fingerprint of the first certificate in a file.
pub(crate) fn read_fingerprint(path: &Path) -> Result<String, CertError> {
    read_certificate(path).map(|certificate| fingerprint(&certificate))
}

/// The first certificate in a file.
pub(crate) fn read_certificate(path: &Path) -> Result<CertificateDer<'static>, CertError> {
    match CertificateDer::pem_slice_iter(read_text(path)?.as_bytes()).next() {
        Some(Ok(leaf)) => Ok(leaf),
        _ => Err(CertError::Invalid(format!("{} does not contain a certificate", path.display()))),
    }
}

/// The SHA-256 of a certificate in DER, as the revocation list has it.
#[must_use]
pub fn fingerprint(certificate: &[u8]) -> String {
    const_hex::encode(Sha256::digest(certificate))
}

fn cannot_create(what: &str, error: &dyn std::fmt::Display) -> CertError {
    CertError::Invalid(format!("cannot create or read {what}: {error}"))
}

/// Atomically creates or replaces a key file that only its owner can read.
pub(crate) fn write_secret(path: &Path, text: &str) -> Result<(), CertError> {
    let write = || -> io::Result<()> {
        // Write and rename, so that readers never see a partial key or the old file's permissions.
        let temporary = path.with_extension("key.part");
        remove_if_exists(&temporary)?;

        let mut file = create_private(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        rename(&temporary, path)
    };
    write().map_err(disk(path, "cannot write the key"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_gets_its_own_line_in_a_list_without_a_final_newline() {
        let directory = tempfile::tempdir().unwrap();
        let ca = directory.path();
        make_authority(ca, "test").unwrap();
        fs::write(ca.join(REVOKED_FILE), "# edited by hand").unwrap();

        let list = crate::revoke(ca, &ca.join("ca.pem")).unwrap();

        let text = fs::read_to_string(list).unwrap();
        assert_eq!(text.lines().next(), Some("# edited by hand"));
        assert_eq!(text.lines().count(), 2);
    }
}
