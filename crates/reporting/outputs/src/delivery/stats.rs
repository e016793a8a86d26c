//! Counters that a sending thread shares with the code that reports losses.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What one output has delivered and lost. Live outputs count batches, and sample outputs count
/// samples.
#[derive(Debug, Default)]
pub(crate) struct DeliveryStats {
    /// `KIND=DESTINATION`, with credentials redacted.
    pub(crate) output_name: String,
    pub(crate) sent: AtomicU64,
    pub(crate) dropped: AtomicU64,
    /// Whether the messages for the end of the test were lost.
    pub(crate) has_lost_end: AtomicBool,
    /// Whether the last attempt failed.
    pub(crate) is_failing: AtomicBool,
    last_error: Mutex<Option<String>>,
}

impl DeliveryStats {
    pub(crate) fn new(output_name: String) -> Self {
        Self { output_name, ..Self::default() }
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        self.lock_error().clone()
    }

    /// Records a failed attempt, and logs its error unless it repeats the previous one.
    pub(crate) fn record_error(&self, error: &str) {
        self.is_failing.store(true, Ordering::Relaxed);

        let mut last_error = self.lock_error();
        if last_error.as_deref() != Some(error) {
            tracing::warn!(output = self.output_name, why = error, "cannot send metrics");
            *last_error = Some(error.to_owned());
        }
    }

    /// Records a general explanation, unless a more specific error is known.
    pub(crate) fn record_fallback_error(&self, error: &str) {
        self.lock_error().get_or_insert_with(|| error.to_owned());
    }

    fn lock_error(&self) -> MutexGuard<'_, Option<String>> {
        self.last_error.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
