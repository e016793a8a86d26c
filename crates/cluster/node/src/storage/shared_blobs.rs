//! Large blobs of a gate, for the manager and the worker of the same process: they share its bytes
//! instead of each fetching a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use hyperscale_model::BlobHash;
use hyperscale_wire::{BLOB_CHUNK_BYTES, BlobTransfer, Message};

#[derive(Clone, Default)]
pub(crate) struct SharedBlobs(Arc<Mutex<BTreeMap<BlobHash, Bytes>>>);

impl std::fmt::Debug for SharedBlobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Their content may be long, and secret.
        f.debug_set().entries(self.blobs().keys()).finish()
    }
}

impl SharedBlobs {
    fn blobs(&self) -> MutexGuard<'_, BTreeMap<BlobHash, Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Shares a blob, unless it is small enough to be sent in a single chunk.
    pub(crate) fn put(&self, hash: BlobHash, bytes: &Bytes) {
        if bytes.len() > BLOB_CHUNK_BYTES {
            self.blobs().insert(hash, bytes.clone());
        }
    }

    pub(crate) fn retain(&self, needed: &BTreeSet<BlobHash>) {
        self.blobs().retain(|hash, _| needed.contains(hash));
    }

    /// The blob that a message requests, if it is shared.
    pub(crate) fn requested_by(&self, message: &Message) -> Option<(BlobHash, Bytes)> {
        let Message::BlobTransfer(BlobTransfer::BlobRequest { hash, .. }) = message else {
            return None;
        };
        Some((*hash, self.blobs().get(hash)?.clone()))
    }
}
