//! The combined progress of copying the binary to all machines.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Counts the uploads of a run. Clones share their totals: a platform adds to them, and the command
/// line displays them.
#[derive(Debug, Clone, Default)]
pub struct UploadProgress(Arc<Mutex<UploadTotals>>);

/// The sums over all uploads that are waiting, running, or finished.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UploadTotals {
    /// Number of uploads.
    pub uploads: u32,
    /// Number of uploads that have succeeded.
    pub finished: u32,
    /// Combined size of the uploads.
    pub total_bytes: u64,
    /// The part of that size that was sent.
    pub sent_bytes: u64,
}

impl UploadProgress {
    /// Adds an upload of `size` bytes to the totals.
    pub fn begin(&self, size: u64) -> Upload {
        let mut totals = self.lock();
        totals.uploads += 1;
        totals.total_bytes += size;
        Upload { progress: self.clone(), size, sent: 0, is_finished: false }
    }

    /// The current totals.
    pub fn totals(&self) -> UploadTotals {
        *self.lock()
    }

    fn lock(&self) -> MutexGuard<'_, UploadTotals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One attempt to copy the binary. If it is dropped before [`Self::finish`], it is removed from the
/// totals, so that a retry does not count twice.
#[derive(Debug)]
pub struct Upload {
    progress: UploadProgress,
    size: u64,
    sent: u64,
    is_finished: bool,
}

impl Upload {
    /// Records that more bytes were sent.
    pub fn advance(&mut self, bytes: u64) {
        let bytes = bytes.min(self.size - self.sent);
        self.sent += bytes;
        self.progress.lock().sent_bytes += bytes;
    }

    /// Records that the machine has the whole binary.
    pub fn finish(mut self) {
        self.advance(self.size);
        self.is_finished = true;
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let mut totals = self.progress.lock();
        if self.is_finished {
            totals.finished += 1;
        } else {
            totals.uploads -= 1;
            totals.total_bytes -= self.size;
            totals.sent_bytes -= self.sent;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_attempt_does_not_count() {
        let progress = UploadProgress::default();

        progress.begin(100).advance(70);
        progress.begin(100).finish();
        let mut running = progress.begin(100);
        running.advance(20);

        let expected = UploadTotals { uploads: 2, finished: 1, total_bytes: 200, sent_bytes: 120 };
        assert_eq!(progress.totals(), expected);
    }
}
