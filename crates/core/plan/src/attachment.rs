//! Published values that are too large for messages and ledgers.
//!
//! A runtime publishes such a value as an [`Attachment::pending`] value. Its worker moves the bytes
//! into a blob, and the value then only refers to that blob. Nodes fetch the blob like a data file.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_model::BlobHash;

use crate::expr::{Binary, Value};

const BYTES: &str = "attachment.bytes";
const BLOB: &str = "attachment.blob";
const KEY: &str = "attachment.key";

/// A reference to the blob with the content of a published value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attachment<'a> {
    /// The encrypted content.
    pub blob: BlobHash,
    /// The key of the blob. Ledgers are encrypted on the disk, but blobs are not.
    pub key: &'a [u8],
}

impl<'a> Attachment<'a> {
    /// The value that a runtime publishes.
    #[must_use]
    pub fn pending(encrypted: Arc<[u8]>, key: &[u8]) -> Value {
        with_key(BYTES, encrypted, key)
    }

    /// The attachment that a value refers to, if any.
    #[must_use]
    pub fn of(value: &'a Value) -> Option<Self> {
        let blob = BlobHash(member(value, BLOB)?[..].try_into().ok()?);
        Some(Self { blob, key: member(value, KEY)? })
    }

    /// The blobs that the values of a workflow refer to.
    pub fn blobs_in(published: &'a BTreeMap<String, Value>) -> impl Iterator<Item = BlobHash> {
        published.values().filter_map(Self::of).map(|attachment| attachment.blob)
    }

    /// Turns the pending values into references. `store` keeps their bytes, and returns the hash.
    pub fn detach(
        published: &mut BTreeMap<String, Value>,
        mut store: impl FnMut(Arc<[u8]>) -> BlobHash,
    ) {
        for value in published.values_mut() {
            if let Some((bytes, key)) = member(value, BYTES).zip(member(value, KEY)) {
                let BlobHash(hash) = store(Arc::clone(bytes));
                *value = with_key(BLOB, hash.into(), key);
            }
        }
    }
}

fn with_key(name: &str, bytes: Arc<[u8]>, key: &[u8]) -> Value {
    let members = [(name, bytes), (KEY, key.into())];
    let members = members.map(|(name, bytes)| (name.into(), Value::Binary(Binary(bytes))));
    Value::Map(Arc::new(members.into_iter().collect()))
}

fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Arc<[u8]>> {
    let Value::Map(members) = value else { return None };
    match members.get(name)? {
        Value::Binary(Binary(bytes)) => Some(bytes),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_detached_value_keeps_only_the_hash_and_the_key_also_when_it_is_stored() {
        let mut published = BTreeMap::from([
            ("large".to_owned(), Attachment::pending(b"content"[..].into(), b"key")),
            ("small".to_owned(), Value::Int(7)),
        ]);

        Attachment::detach(&mut published, |bytes| BlobHash::of(&bytes));

        let stored: BTreeMap<String, Value> =
            serde_json::from_str(&serde_json::to_string(&published).unwrap()).unwrap();
        let blob = BlobHash::of(b"content");
        assert_eq!(Attachment::of(&stored["large"]), Some(Attachment { blob, key: b"key" }));
        assert_eq!(Vec::from_iter(Attachment::blobs_in(&stored)), [blob]);
        assert_eq!(member(&stored["large"], BYTES), None);
    }
}
