//! Keeps the exact metrics of the periods that thresholds evaluate.

use std::time::Duration;

use hyperscale_analysis::{KeptPeriods, warmup_windows};
use hyperscale_metrics::Batch;

use crate::owner::OwnedJob;
use crate::replicas::Change;
use crate::state::Job;

impl OwnedJob {
    /// The number of windows that begin before the end of the warm-up, as far as that is known at
    /// the end of a batch. It is 0 if the test has no warm-up.
    pub(super) fn warmup_windows(&self, state: &Job, batch: &Batch) -> u64 {
        if self.plan.run.warmup.is_zero() {
            return 0;
        }
        let end = self.statistics.series().start_of(batch.end_window());
        warmup_windows(&self.record(state, end), batch)
    }

    /// Retains the periods that thresholds evaluate, in the replicas too.
    pub(super) fn keep_periods(&mut self, state: &Job, elapsed: Duration) {
        let KeptPeriods { periods, is_by_part } = KeptPeriods::live(&self.record(state, elapsed));

        if self.statistics.keep_periods(&periods, is_by_part) {
            // The periods shift every second of a wait, during which no checkpoint is triggered.
            if !self.statistics.is_dirty {
                self.changes.retain(|change| !matches!(change, Change::Periods { .. }));
            }
            self.changes.push(Change::Periods { periods, is_by_part });
        }
    }
}
