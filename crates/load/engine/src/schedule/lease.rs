//! The execution lease, which limits how long a core may send load.
//!
//! The worker renews the lease while it has contact with its leader. A worker that has lost contact
//! thus stops sending, and its load can move to another worker without being sent twice.

use std::cell::Cell;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use tokio::sync::Notify;

/// A core's copy of the worker's lease.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    until: Cell<Option<Instant>>,
    /// Time between the ends of earlier leases and their renewals.
    lapsed: Cell<Duration>,
    renewed: Notify,
}

impl Lease {
    /// Extends the lease to `until`, and wakes the VUs that wait for it. A lease never shrinks.
    pub(crate) fn renew(&self, until: Instant) {
        let now = clock::now();
        if now < until {
            self.lapsed.set(self.lapsed(now));
        } else if self.until.get().is_some_and(|known| known < until) {
            return; // The renewal has already expired.
        }
        self.until.set(self.until.get().max(Some(until)));
        self.renewed.notify_waiters();
    }

    /// Returns whether load may be sent. `now` must not be in the future.
    pub(crate) fn is_valid_at(&self, now: Instant) -> bool {
        self.until.get().is_some_and(|until| now < until)
    }

    pub(crate) fn left(&self, now: Instant) -> Duration {
        self.until.get().map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    /// Total time so far with an expired lease.
    pub(crate) fn lapsed(&self, now: Instant) -> Duration {
        self.lapsed.get()
            + self.until.get().map_or(Duration::ZERO, |at| now.saturating_duration_since(at))
    }

    /// Waits until the lease is valid, and returns that instant.
    pub(crate) async fn until_valid(&self) -> Instant {
        loop {
            let now = clock::now();
            if self.is_valid_at(now) {
                return now;
            }
            self.renewed.notified().await;
        }
    }
}
