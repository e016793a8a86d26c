//! Iterations that VUs take one by one.

use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_plan::Slice;

/// The numbers of a slice's iterations, in order and each once.
///
/// All cores of an attempt share one instance for shared iterations, and if
/// `Policy::shares_iterations` is set. Otherwise, each core has its own.
#[derive(Debug)]
pub(crate) struct Iterations {
    slice: Slice,
    // Nothing else is published with it, so relaxed access is enough.
    next: AtomicU64,
    end: u64,
}

impl Iterations {
    /// The slice's `count` iterations, without the first `done`.
    pub(crate) fn new(slice: &Slice, count: Option<u64>, done: u64) -> Self {
        let end = count.unwrap_or(u64::MAX);
        Self { slice: slice.clone(), next: AtomicU64::new(done), end }
    }

    /// Skips the first `done` iterations of the slice.
    pub(crate) fn skip_first(&self, done: u64) {
        self.next.fetch_max(done, Ordering::Relaxed);
    }

    pub(crate) fn has_more(&self) -> bool {
        self.next.load(Ordering::Relaxed) < self.end
    }

    /// The number of the next iteration in the whole load.
    pub(crate) fn take(&self) -> Option<u64> {
        let local = self.next.fetch_add(1, Ordering::Relaxed);
        (local < self.end).then(|| self.slice.global(local).unwrap_or(local))
    }

    /// The number in the whole load that is next once `count` more iterations have been taken.
    pub(crate) fn number_after(&self, count: u64) -> u64 {
        let local = self.next.load(Ordering::Relaxed).saturating_add(count);
        self.slice.global(local).unwrap_or(local)
    }

    /// Takes all remaining iterations, and returns their count.
    pub(crate) fn take_rest(&self) -> u64 {
        self.end.saturating_sub(self.next.swap(self.end, Ordering::Relaxed))
    }

    /// Skips the numbers below this one, which a lost attempt may have used.
    pub(crate) fn skip_to(&self, number: u64) {
        self.next.fetch_max(self.slice.count(number), Ordering::Relaxed);
    }
}
