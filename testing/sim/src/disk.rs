//! A simulated disk. Durable writes survive any crash of its node.

use std::cell::{Ref, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_gate::StoredMetrics;
use hyperscale_ledger::{MemoryStore, Recovered, Store, Write};
use hyperscale_model::{BlobHash, JobId};
use hyperscale_results::JobResult;

/// The history of a gate.
pub(crate) type Results = BTreeMap<JobId, Arc<JobResult>>;

/// A backup of a disk's ledger and history.
#[derive(Debug)]
pub(crate) struct OldCopy {
    ledger: MemoryStore,
    results: Results,
}

#[derive(Debug, Default)]
pub(crate) struct Content {
    ledger: MemoryStore,
    /// The ledger while its node cannot find it, as if its file was not restored or its volume is
    /// not mounted.
    misplaced: Option<MemoryStore>,
    /// Number of ledger writes that succeed before the power fails.
    pub(crate) writes_left: Option<usize>,
    pub(crate) blobs: BTreeMap<BlobHash, Bytes>,
    /// Blobs deleted while the node handled its last input. The oracle runs only afterwards, and
    /// would miss a result that was committed and expired in between, after a long outage.
    pub(crate) dropped: BTreeMap<BlobHash, Bytes>,
    pub(crate) checkpoints: BTreeMap<JobId, StoredMetrics>,
    pub(crate) results: Results,
    pub(crate) incarnation: u64,
    /// Set by a mutation: a crash loses the last batch written to the ledger.
    pub(crate) forgets_batches: bool,
    /// The ledger before its last batch, if `forgets_batches` is set.
    before_last: Option<MemoryStore>,
}

impl Content {
    pub(crate) fn drop_blobs(&mut self, needed: &BTreeSet<BlobHash>) {
        let all = std::mem::take(&mut self.blobs).into_iter();
        let (kept, dropped): (BTreeMap<_, _>, _) = all.partition(|(hash, _)| needed.contains(hash));
        self.blobs = kept;
        self.dropped.extend::<BTreeMap<_, _>>(dropped);
    }

    pub(crate) fn copy(&self) -> OldCopy {
        let ledger = self.misplaced.as_ref().unwrap_or(&self.ledger).clone();
        OldCopy { ledger, results: self.results.clone() }
    }

    pub(crate) fn put_back(&mut self, copy: OldCopy) {
        self.ledger = copy.ledger;
        self.misplaced = None;
        self.results = copy.results;
    }

    /// Hides the ledger, and nothing else, from the node's next start.
    pub(crate) fn lose_ledger(&mut self) {
        self.misplaced.get_or_insert_with(|| std::mem::take(&mut self.ledger));
    }

    /// Whether the ledger in which the node has voted is missing. The node must not start without
    /// it.
    pub(crate) const fn is_ledger_missing(&self) -> bool {
        self.misplaced.is_some()
    }

    /// Undoes `lose_ledger`, as an operator would.
    pub(crate) fn restore_ledger(&mut self) {
        if let Some(ledger) = self.misplaced.take() {
            self.ledger = ledger;
        }
    }

    /// Keeps only durable writes.
    pub(crate) fn crash(&mut self) {
        self.writes_left = None;
        if let Some(before) = self.before_last.take()
            && self.forgets_batches
        {
            self.ledger = before;
        }
    }
}

/// A disk handle, shared by the node and the world.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk(Rc<RefCell<Content>>);

impl Disk {
    pub(crate) fn content(&self) -> Ref<'_, Content> {
        self.0.borrow()
    }

    pub(crate) fn content_mut(&self) -> RefMut<'_, Content> {
        self.0.borrow_mut()
    }
}

impl Store for Disk {
    fn recover(&mut self) -> io::Result<Recovered> {
        self.content_mut().ledger.recover()
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        let mut content = self.content_mut();
        if content.forgets_batches {
            content.before_last = Some(content.ledger.clone());
        }

        let Some(left) = content.writes_left else { return content.ledger.write(batch) };
        let written = left.min(batch.len());
        content.ledger.write(&batch[..written])?;
        content.writes_left = Some(left - written);
        if written < batch.len() {
            return Err(io::Error::other("the power failed"));
        }
        Ok(())
    }
}
