//! Progress of an attempt before its load starts, from which the leader extends deadlines.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Shared by the cores of an attempt. Nothing else is published with it, so relaxed access is
/// enough.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    steps: AtomicU64,
    setup_extensions: AtomicU32,
}

/// Progress of an attempt that its windows do not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Rises with each core that has loaded the workflow, and with each VU that has been prepared.
    pub steps: u64,
    /// Number of times that the timeout of the test's setup was extended.
    pub setup_extensions: u32,
}

impl Counters {
    pub(crate) fn step(&self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn extend_setup(&self) {
        self.setup_extensions.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> Progress {
        Progress {
            steps: self.steps.load(Ordering::Relaxed),
            setup_extensions: self.setup_extensions.load(Ordering::Relaxed),
        }
    }
}
