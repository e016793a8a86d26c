//! The certificates that a node refuses: those in its revocation lists, and those of the tokens that
//! the gates have revoked.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hyperscale_certs::{CertificateHashes, REVOKED_FILE};
use tokio::time::Instant;

use crate::discovery::address_book::SharedAddressBook;
use crate::security::verifier::Revocations;

/// Time for which the last revocation list stays valid while its file is unreadable, so that a node
/// that is out of file descriptors keeps its links.
pub(super) const REVOCATION_LIST_TTL: Duration = Duration::from_secs(60);

/// The sources of revocations. Each check reads the files again.
#[derive(Debug)]
pub(super) struct RevocationList {
    /// The node's own list, and that of the CA if the node has the CA.
    pub(super) paths: Vec<PathBuf>,
    /// The last content that was read, with its time.
    last: Mutex<Option<(Instant, String)>>,
    address_book: SharedAddressBook,
}

impl RevocationList {
    pub(super) fn new(directory: &Path, address_book: SharedAddressBook) -> Self {
        Self { paths: vec![directory.join(REVOKED_FILE)], last: Mutex::default(), address_book }
    }

    /// The content of the files, with one certificate per line.
    fn list(&self, now: Instant) -> io::Result<String> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let list = match self.read_files() {
            Ok(list) => list,
            Err(error) => match &*last {
                Some((read, list)) if now < *read + REVOCATION_LIST_TTL => return Ok(list.clone()),
                Some(_) | None => return Err(error),
            },
        };
        *last = Some((now, list.clone()));
        Ok(list)
    }

    fn read_files(&self) -> io::Result<String> {
        let mut lists = Vec::new();
        for path in &self.paths {
            match hyperscale_charset::read(path) {
                Ok(list) => lists.push(list),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(lists.join("\n"))
    }

    pub(super) fn lists(&self, certificate: &CertificateHashes, now: Instant) -> io::Result<bool> {
        let revoked_tokens = &self.address_book.current().revoked_tokens;
        let has_revoked_token =
            certificate.token.as_ref().is_some_and(|token| revoked_tokens.contains(token));
        Ok(has_revoked_token || certificate.is_listed_in(&self.list(now)?))
    }
}

impl Revocations for RevocationList {
    fn contains(&self, certificate: &CertificateHashes) -> io::Result<bool> {
        self.lists(certificate, Instant::now())
    }
}
