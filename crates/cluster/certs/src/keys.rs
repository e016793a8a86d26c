//! The symmetric keys in a certificate directory. Each file holds one key in hexadecimal digits.

use std::io;
use std::path::Path;

use hyperscale_membership::{ClusterKey, KeyId, Keys};
use serde::{Deserialize, Serialize};

use crate::error::{CertError, disk};

/// File with the key that encrypts gossip.
pub const CURRENT: &str = "gossip.key";
/// File with the key that will be used once all nodes have it.
pub(crate) const NEXT: &str = "gossip.key.next";
/// File with the key that some nodes may still use.
pub(crate) const PREVIOUS: &str = "gossip.key.previous";
pub(crate) const FILES: [&str; 3] = [NEXT, CURRENT, PREVIOUS];

pub(crate) type Secret = [u8; 32];

/// The gossip keys of a node, which encrypts with the current key and decrypts with all three.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipKeys {
    pub(crate) current: Secret,
    pub(crate) next: Option<Secret>,
    pub(crate) previous: Option<Secret>,
}

impl std::fmt::Debug for GossipKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The keys are secret, so only their IDs are shown.
        let current = self.current();
        let next = self.next();
        let previous = self.previous();
        write!(f, "GossipKeys({current:?}, next {next:?}, previous {previous:?})")
    }
}

impl GossipKeys {
    /// Reads the keys from the directory of a node or of the authority; `None` if it has no gossip
    /// key.
    ///
    /// # Errors
    ///
    /// If a file is unreadable or invalid, or the current key is missing while others exist.
    pub fn read(directory: &Path) -> Result<Option<Self>, CertError> {
        // A rotation writes the files in the opposite order. So a key that moves during these reads
        // is found in one file or in both, and is never missed.
        let next = read_key(&directory.join(NEXT))?;
        let current = read_key(&directory.join(CURRENT))?;
        let previous = read_key(&directory.join(PREVIOUS))?;

        match (current, next.or(previous)) {
            (Some(current), _) => Ok(Some(Self { current, next, previous })),
            (None, None) => Ok(None),
            (None, Some(_)) => Err(CertError::Invalid(format!(
                "{} is missing although other key files exist; it must contain the current key, 64 \
                 hexadecimal digits",
                directory.join(CURRENT).display()
            ))),
        }
    }

    /// ID of the current key.
    #[must_use]
    pub fn current(&self) -> KeyId {
        id(&self.current)
    }

    /// ID of the next key, if any.
    #[must_use]
    pub fn next(&self) -> Option<KeyId> {
        self.next.as_ref().map(id)
    }

    /// ID of the previous key, if any.
    #[must_use]
    pub fn previous(&self) -> Option<KeyId> {
        self.previous.as_ref().map(id)
    }

    /// The keys for encrypting and decrypting datagrams.
    #[must_use]
    pub fn keys(&self) -> Keys {
        let key = |secret: &Option<Secret>| secret.as_ref().map(ClusterKey::new);
        Keys {
            current: ClusterKey::new(&self.current),
            next: key(&self.next),
            previous: key(&self.previous),
        }
    }
}

/// The public identifier of a key, which is safe to show.
pub(crate) fn id(secret: &Secret) -> KeyId {
    ClusterKey::new(secret).id()
}

pub(crate) fn random_key() -> Result<Secret, CertError> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|error| CertError::Random(error.into()))?;
    Ok(key)
}

fn parse_key(text: &str) -> Option<Secret> {
    const_hex::decode_to_array(text.trim()).ok()
}

/// The key that a file holds, if the file exists.
///
/// # Errors
///
/// If the file cannot be read or holds no key.
pub fn read_key(path: &Path) -> Result<Option<Secret>, CertError> {
    match hyperscale_charset::read(path) {
        Ok(text) => parse_key(&text).map(Some).ok_or_else(|| {
            let what = "it does not contain a key of 64 hexadecimal digits";
            CertError::Invalid(format!("{}: {what}", path.display()))
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(disk(path, "cannot read the file")(error)),
    }
}
