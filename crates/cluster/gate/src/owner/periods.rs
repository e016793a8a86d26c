//! The periods of job time whose metrics thresholds evaluate. They shift with waits and pauses.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Batch, DatacenterFilter, Period, Threshold};
use hyperscale_results::timeline::Clock;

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

        let series = self.statistics.series();
        let workflow = batch.workflow;
        let first_window = self.statistics.workers.first_window(workflow).unwrap_or(batch.window);
        let elapsed = series.start_of(batch.end_window());

        let timeline = self.live_timeline(state, elapsed);
        // A setup that runs before the warm-up is left out with it.
        let Some(end) = timeline.warmup_end(workflow, series.start_of(first_window), elapsed)
        else {
            return u64::MAX;
        };

        let windows = end.as_millis().div_ceil(series.window().as_millis().max(1));
        self.statistics.first_own_window(u64::try_from(windows).unwrap_or(u64::MAX), batch)
    }

    /// Retains the periods that thresholds evaluate, in the replicas too.
    pub(super) fn keep_periods(&mut self, clock: &Clock) {
        let is_timed = |threshold: &&Threshold| {
            threshold.during.is_some() || self.plan.skips_warmup(threshold)
        };
        let timed = || self.plan.thresholds.iter().filter(is_timed);

        // The summary needs the time after the warm-up too, if the time series becomes coarse.
        let after_warmup = (!self.plan.run.warmup.is_zero()).then(|| clock.after_warmup());
        let ranges: BTreeSet<(Duration, Duration)> = timed()
            .map(|threshold| threshold.during.unwrap_or_else(|| clock.after_warmup()))
            .chain(after_warmup)
            .collect();
        let is_by_part =
            timed().any(|threshold| threshold.filter.datacenter != DatacenterFilter::All);
        let periods: Vec<Period> = ranges.into_iter().map(|range| clock.in_job(range)).collect();

        if self.statistics.keep_periods(&periods, is_by_part) {
            // The periods shift every second of a wait, during which no checkpoint is triggered.
            if !self.statistics.is_dirty {
                self.changes.retain(|change| !matches!(change, Change::Periods { .. }));
            }
            self.changes.push(Change::Periods { periods, is_by_part });
        }
    }
}
