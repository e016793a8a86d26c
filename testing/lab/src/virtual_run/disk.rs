//! What a gate or a manager keeps across a restart.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use hyperscale_gate::StoredMetrics;
use hyperscale_ledger::{MemoryStore, Recovered, Store, Write};
use hyperscale_model::{BlobHash, JobId};

/// A disk on which each write is durable at once.
#[derive(Debug, Clone, Default)]
pub(super) struct Disk(Rc<RefCell<Content>>);

#[derive(Debug, Default)]
pub(super) struct Content {
    ledger: MemoryStore,
    pub(super) blobs: BTreeMap<BlobHash, Bytes>,
    pub(super) checkpoints: BTreeMap<JobId, StoredMetrics>,
}

impl Disk {
    pub(super) fn content(&self) -> RefMut<'_, Content> {
        self.0.borrow_mut()
    }
}

impl Store for Disk {
    fn recover(&mut self) -> io::Result<Recovered> {
        self.content().ledger.recover()
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        self.content().ledger.write(batch)
    }
}
