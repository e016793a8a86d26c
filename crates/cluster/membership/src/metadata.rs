//! Metadata that nodes publish about themselves.
//!
//! The highest (incarnation, version) wins, and an equal one has no effect. The result therefore
//! does not depend on the route or order of arrival.

use hyperscale_model::{Incarnation, Version};

/// Maximum size of a node's metadata.
pub const METADATA_BYTES_MAX: usize = 512;

/// Metadata larger than [`METADATA_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the metadata has {bytes} bytes, but at most {METADATA_BYTES_MAX} are allowed")]
pub struct MetadataError {
    bytes: usize,
}

/// Data that a node publishes about itself (role, addresses, cores, load). The bytes are opaque to
/// this crate, and fit in a datagram.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Metadata(Vec<u8>);

impl Metadata {
    /// Wraps encoded metadata.
    ///
    /// # Errors
    ///
    /// If there are more than [`METADATA_BYTES_MAX`] bytes.
    pub fn new(bytes: Vec<u8>) -> Result<Self, MetadataError> {
        if bytes.len() > METADATA_BYTES_MAX {
            return Err(MetadataError { bytes: bytes.len() });
        }
        Ok(Self(bytes))
    }

    /// The encoded metadata.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Metadata with the version that orders it among its node's updates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned {
    /// The incarnation that published it.
    pub incarnation: Incarnation,
    /// Sequence number within that incarnation.
    pub version: Version,
    /// The published content.
    pub metadata: Metadata,
}

impl Versioned {
    /// The key by which two versions are compared.
    #[must_use]
    pub const fn order(&self) -> (Incarnation, Version) {
        (self.incarnation, self.version)
    }

    /// Whether this should replace `held`.
    #[must_use]
    pub fn is_newer_than(&self, held: Option<&Self>) -> bool {
        held.is_none_or(|held| self.order() > held.order())
    }
}
