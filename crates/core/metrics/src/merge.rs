//! The operations that dense and sparse histograms share, so that metrics can hold either kind.

use std::time::Duration;

use crate::{Fixed, Histogram, SparseHistogram};

/// A histogram, dense or sparse.
pub trait Merge: Default {
    /// Counts one duration.
    fn record(&mut self, duration: Duration);

    /// Counts one value of any metric.
    fn record_value(&mut self, value: Fixed);

    /// Number of recorded values.
    fn samples(&self) -> u64;

    /// Adds the values of `other`.
    fn merge_sparse(&mut self, other: &SparseHistogram);
}

impl Merge for Histogram {
    fn record(&mut self, duration: Duration) {
        Self::record(self, duration);
    }

    fn record_value(&mut self, value: Fixed) {
        Self::record_value(self, value);
    }

    fn samples(&self) -> u64 {
        self.len()
    }

    fn merge_sparse(&mut self, other: &SparseHistogram) {
        self.merge(other);
    }
}

impl Merge for SparseHistogram {
    fn record(&mut self, duration: Duration) {
        self.record_many(duration.into(), 1);
    }

    fn record_value(&mut self, value: Fixed) {
        self.record_many(value, 1);
    }

    fn samples(&self) -> u64 {
        self.len()
    }

    fn merge_sparse(&mut self, other: &SparseHistogram) {
        self.merge(other);
    }
}
