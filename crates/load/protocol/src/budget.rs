//! Limits for the memory of response bodies.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The largest body that checks and captures read.
pub const KEPT_BYTES_MAX: usize = 16 << 20;

/// Bodies up to this size are not charged to the budget.
pub(crate) const SMALL_BODY_BYTES: usize = 64 << 10;

/// The number of bytes still available for large response bodies, shared by all VUs of an engine.
#[derive(Debug)]
pub struct BodyBudget(pub(crate) AtomicUsize);

impl BodyBudget {
    /// Creates a budget of the given size.
    #[must_use]
    pub const fn new(bytes: usize) -> Self {
        Self(AtomicUsize::new(bytes))
    }
}

/// A reservation from a [`BodyBudget`], released on drop.
#[derive(Debug, Default)]
pub struct Reservation {
    /// `None` means unlimited.
    pub(crate) budget: Option<Arc<BodyBudget>>,
    pub(crate) bytes: usize,
}

impl Reservation {
    /// Creates an empty reservation.
    #[must_use]
    pub fn new(budget: &Arc<BodyBudget>) -> Self {
        Self { budget: Some(Arc::clone(budget)), bytes: 0 }
    }

    /// Resizes the reservation. Returns false and changes nothing if the budget is too small.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let bytes = if bytes > SMALL_BODY_BYTES { bytes } else { 0 };
        let Some(budget) = &self.budget else { return true };
        if bytes == self.bytes {
            return true;
        }

        let adjust = |available: usize| (available + self.bytes).checked_sub(bytes);
        let has_room = budget.0.try_update(Ordering::Relaxed, Ordering::Relaxed, adjust).is_ok();
        if has_room {
            self.bytes = bytes;
        }
        has_room
    }

    /// Reserves memory for a body of this size, if the budget allows.
    pub(crate) fn reserve_for_body(&mut self, bytes: usize) -> bool {
        // A vector that grows doubles its memory.
        bytes <= SMALL_BODY_BYTES || self.resize(2 * bytes)
    }

    pub(crate) fn release(&mut self) {
        self.resize(0);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}
