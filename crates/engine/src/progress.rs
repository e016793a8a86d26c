//! Signs of progress before an attempt's load, for those who decide how long it may take.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Shared by the cores of an attempt. Nothing else is published with it, so relaxed access is enough.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    steps: AtomicU64,
    setup_extensions: AtomicU32,
}

/// What an attempt has done besides what its windows show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Rises with each core that has read the data, and with each VU whose init code has run.
    pub steps: u64,
    /// How often the time limit of `setup()` was extended.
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
