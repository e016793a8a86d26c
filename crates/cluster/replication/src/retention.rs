//! Keeps blobs on behalf of peers, and finds a source for missing ones.
//!
//! A node asks its peers to store a blob before it proposes the entry that refers to it. Until that
//! entry is committed, nothing else protects the blob from being dropped.

use std::time::Duration;

use hyperscale_model::{BlobHash, NodeId, Time};
use hyperscale_wire::{BetweenPeers, Message};

use crate::Peers;
use crate::blobs::Blobs;

/// Time for which a blob is kept after a peer's last request to keep it: much longer than it takes
/// to commit the entry that refers to the blob.
const BLOB_RETENTION: Duration = Duration::from_secs(600);

impl Peers {
    /// Keeps a blob for a while, even if nothing refers to it.
    pub fn keep_blob(&mut self, now: Time, hash: BlobHash) {
        self.kept.insert(hash, now + BLOB_RETENTION);
    }

    /// Whether the time to keep some blob has ended since the last call of [`Peers::kept_blobs`].
    #[must_use]
    pub fn has_expired_blobs(&self, now: Time) -> bool {
        self.kept.values().any(|until| now >= *until)
    }

    /// Blobs that must not be dropped, even if nothing refers to them.
    pub fn kept_blobs(&mut self, now: Time) -> impl Iterator<Item = BlobHash> {
        self.kept.retain(|_, until| now < *until);
        self.kept.keys().copied()
    }

    /// Handles a peer's request to keep a blob: returns the confirmation, or starts fetching it.
    pub fn on_keep(
        &mut self,
        now: Time,
        from: NodeId,
        hash: BlobHash,
        blobs: &mut Blobs,
    ) -> Option<Message> {
        self.keep_blob(now, hash);
        if blobs.get(hash).is_some() {
            return Some(Message::BetweenPeers(BetweenPeers::BlobKept { hash }));
        }
        blobs.fetch(now, hash, from);
        None
    }

    /// Returns the confirmation for a newly stored blob, if its sender waits for one.
    pub fn on_stored(&mut self, from: NodeId, hash: BlobHash) -> Option<Message> {
        self.absent.remove(&hash);
        let is_awaited = self.is_linked(from) && self.kept.contains_key(&hash);
        is_awaited.then_some(Message::BetweenPeers(BetweenPeers::BlobKept { hash }))
    }

    /// Records that a node lacks a blob, so that another source is tried.
    pub fn on_missing(&mut self, from: NodeId, hash: BlobHash) {
        self.absent.entry(hash).or_default().insert(from);
    }

    /// Forgets which nodes lack a blob, except for the blobs that are still needed.
    pub fn retain_missing(&mut self, is_needed: impl Fn(BlobHash) -> bool) {
        self.absent.retain(|hash, _| is_needed(*hash));
    }

    /// Fetches a blob from the first of `sources` that may have it, unless such a fetch is running.
    pub fn fetch(&mut self, now: Time, hash: BlobHash, sources: &[NodeId], blobs: &mut Blobs) {
        if blobs.get(hash).is_some() {
            return;
        }

        let absent = self.absent.entry(hash).or_default();
        let may_have_blob = |source: &NodeId| sources.contains(source) && !absent.contains(source);
        if blobs.source(hash).is_some_and(|source| may_have_blob(&source)) {
            return;
        }
        match sources.iter().copied().find(may_have_blob) {
            Some(source) => blobs.fetch(now, hash, source),
            None => absent.clear(), // All sources are tried again on the next call.
        }
    }
}
