//! The list of revoked certificates. Each line has the form `FINGERPRINT PATH content:HASH key:HASH`.
//!
//! The fingerprint covers the CA's signature, and anyone can turn an ECDSA signature into a second
//! valid one. The holder of a revoked certificate could thus change its fingerprint, so a line also
//! has the hash of the signed content. The hash of the public key covers the certificate's renewals.
//! A stored line may have only the fingerprint and the path.

use std::path::{Path, PathBuf};

use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::authority::{REVOKED_FILE, fingerprint, read_certificate};
use crate::error::CertError;
use crate::files::{read_if_exists, replace_text};
use crate::subject::token_of;

const CONTENT_PREFIX: &str = "content:";
const KEY_PREFIX: &str = "key:";

/// The hashes by which a revocation list names a certificate.
#[derive(Debug, Clone)]
pub struct CertificateHashes {
    /// The SHA-256 of the whole certificate.
    pub fingerprint: String,
    content: String,
    /// The SHA-256 of the public key, which a renewal keeps.
    pub key: String,
    /// The ID of the token for which it was issued.
    pub token: Option<String>,
}

impl CertificateHashes {
    /// Hashes a certificate in DER.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        let whole = fingerprint(certificate);
        match X509Certificate::from_der(certificate) {
            Ok((_, parsed)) => Self {
                fingerprint: whole,
                content: fingerprint(parsed.tbs_certificate.as_ref()),
                key: fingerprint(parsed.public_key().raw),
                token: token_of(&parsed),
            },
            // No node accepts such a certificate anyway.
            Err(_malformed) => {
                Self { content: whole.clone(), key: whole.clone(), fingerprint: whole, token: None }
            }
        }
    }

    /// Whether the text of a revocation list names this certificate.
    #[must_use]
    pub fn is_listed_in(&self, list: &str) -> bool {
        let mut entries = list.lines().filter(|line| !line.trim_start().starts_with('#'));
        let is_named_by = |word: &str| {
            word.strip_prefix(CONTENT_PREFIX) == Some(&self.content)
                || word.strip_prefix(KEY_PREFIX) == Some(&self.key)
        };
        entries.any(|line| {
            let mut words = line.split_whitespace();
            words.next() == Some(&self.fingerprint) || words.any(is_named_by)
        })
    }
}

/// Adds a node's certificate to the authority's revocation list, and returns the list's path. Other
/// nodes refuse links with that certificate once the list is copied to their directories.
///
/// # Errors
///
/// If the certificate cannot be read or the file cannot be written.
pub fn revoke(authority: &Path, certificate: &Path) -> Result<PathBuf, CertError> {
    let CertificateHashes { fingerprint, content, key, .. } =
        CertificateHashes::of(&read_certificate(certificate)?);
    let path = authority.join(REVOKED_FILE);
    let mut list = read_if_exists(&path)?.unwrap_or_default();

    // An operator may have edited the list, and left its last line open.
    if !list.is_empty() && !list.ends_with('\n') {
        list.push('\n');
    }

    // The path only tells operators which certificate it was.
    let name = certificate.display();
    list.push_str(&format!("{fingerprint} {name} {CONTENT_PREFIX}{content} {KEY_PREFIX}{key}\n"));
    replace_text(&path, &list)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::make_authority;

    /// Returns a new certificate, and a list that revokes it.
    fn revoked_certificate() -> (Vec<u8>, String) {
        let directory = tempfile::tempdir().unwrap();
        make_authority(directory.path(), "blue").unwrap();
        let path = directory.path().join("ca.pem");
        let list = revoke(directory.path(), &path).unwrap();
        (read_certificate(&path).unwrap().to_vec(), std::fs::read_to_string(list).unwrap())
    }

    #[test]
    fn a_certificate_stays_revoked_with_another_signature() {
        let (mut certificate, list) = revoked_certificate();
        let (unrelated, _) = revoked_certificate();

        // A certificate ends with its signature.
        *certificate.last_mut().unwrap() ^= 1;

        assert!(!list.contains(&fingerprint(&certificate)));
        assert!(CertificateHashes::of(&certificate).is_listed_in(&list));
        assert!(!CertificateHashes::of(&unrelated).is_listed_in(&list));
    }

    #[test]
    fn a_line_of_an_older_release_counts_and_a_comment_does_not() {
        let (certificate, list) = revoked_certificate();

        let hashes = CertificateHashes::of(&certificate);

        assert!(hashes.is_listed_in(&format!("{} certs/node.pem\n", hashes.fingerprint)));
        assert!(!hashes.is_listed_in(&format!("# {list}")));
    }
}
