//! The certificate directory of a machine that joins with a token.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use hyperscale_model::AddressBook;
use hyperscale_system::files::open_lock_file;
use rcgen::KeyPair;
use serde::{Deserialize, Serialize};

use super::messages::{ClusterNames, Grant};
use super::record;
use super::token::JoinToken;
use crate::authority::{CLUSTER_KEY_FILE, REVOKED_FILE, generate_node_key, write_secret};
use crate::error::{CertError, disk};
use crate::files::{create_private_directory, remove_file, replace_text};
use crate::keys::{CURRENT, NEXT, PREVIOUS};

/// This file exists only while the other files are complete.
const ENROLLMENT_FILE: &str = "joined.json";
/// This file also marks a directory whose certificate a node may replace.
const LOCK_FILE: &str = "join.lock";
const ADDRESS_BOOK_FILE: &str = "addresses.json";

/// Reads the address book in a node's directory, which is empty if the node has never had one.
///
/// # Errors
///
/// If the record cannot be read.
pub fn read_address_book(directory: &Path) -> Result<AddressBook, CertError> {
    Ok(record::read(&directory.join(ADDRESS_BOOK_FILE))?.unwrap_or_default())
}

/// Replaces the address book in a node's directory.
///
/// # Errors
///
/// If the record cannot be written.
pub fn write_address_book(directory: &Path, book: &AddressBook) -> Result<(), CertError> {
    record::write(&directory.join(ADDRESS_BOOK_FILE), book)
}

/// The private key of a new node.
pub struct NodeKey(KeyPair);

impl NodeKey {
    /// Creates a random key.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn generate() -> Result<Self, CertError> {
        generate_node_key().map(Self)
    }

    /// The public key, in PEM.
    #[must_use]
    pub fn public_key(&self) -> String {
        self.0.public_key_pem()
    }
}

/// What a node remembers about its join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrollment {
    token_sha256: String,
    /// The settings of its cluster.
    pub names: ClusterNames,
}

impl Enrollment {
    /// Returns `None` if no node has completed a join in this directory.
    ///
    /// # Errors
    ///
    /// If the record cannot be read.
    pub fn read(directory: &Path) -> Result<Option<Self>, CertError> {
        record::read(&directory.join(ENROLLMENT_FILE))
    }

    /// Whether the node has joined with this token.
    #[must_use]
    pub fn has_used(&self, token: &JoinToken) -> bool {
        self.token_sha256 == token.sha256()
    }
}

/// Exclusive access to the directory in which a node stores its credentials.
#[derive(Debug)]
pub struct NodeDirectory {
    path: PathBuf,
    _lock: File,
}

impl NodeDirectory {
    /// Creates and locks the directory. Returns `None` while another node is joining in it.
    ///
    /// # Errors
    ///
    /// If the directory cannot be written, or has certificates that an operator has put there.
    pub fn try_lock(path: &Path) -> Result<Option<Self>, CertError> {
        let lock_path = path.join(LOCK_FILE);
        let has_certificates =
            ["ca.pem", "node.key", "tls.key"].iter().any(|name| path.join(name).exists());
        if has_certificates && !lock_path.exists() {
            return Err(CertError::Invalid(format!(
                "{} already contains certificates; leave out the join token to use them, or \
                 choose another directory",
                path.display()
            )));
        }

        create_private_directory(path)?;
        let lock =
            open_lock_file(&lock_path).map_err(disk(&lock_path, "cannot create the file"))?;
        match lock.try_lock() {
            Ok(()) => Ok(Some(Self { path: path.to_owned(), _lock: lock })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(disk(&lock_path, "cannot lock the file")(error)),
        }
    }

    /// Replaces the node's credentials. The directory of a gate also becomes that of a CA.
    ///
    /// # Errors
    ///
    /// If a file cannot be written.
    pub fn store(
        &self,
        token: &JoinToken,
        key: &NodeKey,
        grant: Grant,
    ) -> Result<Enrollment, CertError> {
        let enrollment_path = self.path.join(ENROLLMENT_FILE);
        remove_file(&enrollment_path)?;

        let keys = grant.gossip_keys.as_ref();
        let gossip_files = [
            (PREVIOUS, keys.and_then(|keys| keys.previous)),
            (CURRENT, keys.map(|keys| keys.current)),
            (NEXT, keys.and_then(|keys| keys.next)),
        ];
        for (name, secret) in gossip_files {
            match secret {
                Some(secret) => write_secret(&self.path.join(name), &const_hex::encode(secret))?,
                None => remove_file(&self.path.join(name))?,
            }
        }

        write_secret(&self.path.join("node.key"), &key.0.serialize_pem())?;
        replace_text(&self.path.join("node.pem"), &grant.certificate)?;
        replace_text(&self.path.join("ca.pem"), &grant.ca)?;
        replace_text(&self.path.join(REVOKED_FILE), &grant.revoked)?;
        write_address_book(&self.path, &grant.address_book.unwrap_or_default())?;

        let ca_key = self.path.join("ca.key");
        let cluster_key = self.path.join(CLUSTER_KEY_FILE);
        if let Some(keys) = &grant.gate_keys {
            write_secret(&ca_key, &keys.ca_key)?;
            write_secret(&cluster_key, &keys.cluster_key)?;
        } else {
            remove_file(&ca_key)?;
            remove_file(&cluster_key)?;
        }

        let enrollment = Enrollment { token_sha256: token.sha256(), names: grant.names };
        record::write(&enrollment_path, &enrollment)?;
        Ok(enrollment)
    }
}
