//! The frames on their way to Python. Those of one turn of the core go in one write.

use std::cell::RefCell;

use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::Notify;

use crate::frames::{self, ToPython};

/// The capacity that a buffer keeps after a large body.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct Link {
    /// Bounded by the users: each waits for its response or its grant.
    unsent: RefCell<Vec<u8>>,
    has_unsent: Notify,
}

impl Link {
    pub(crate) fn send(&self, kind: ToPython, number: u32, parts: &[&[u8]]) {
        frames::write(&mut self.unsent.borrow_mut(), kind, number, parts);
        self.has_unsent.notify_one();
    }

    /// Writes until the process has ended, which the supervisor reports.
    pub(crate) async fn write_to(&self, mut socket: OwnedWriteHalf) {
        let mut bytes = Vec::new();
        while socket.write_all(&bytes).await.is_ok() {
            bytes.clear();
            bytes.shrink_to(BUFFER_BYTES);
            self.has_unsent.notified().await;
            std::mem::swap(&mut bytes, &mut self.unsent.borrow_mut());
        }
    }
}
