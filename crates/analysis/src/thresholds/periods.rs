//! The periods of job time whose metrics thresholds evaluate. They shift with waits and pauses.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Batch, DatacenterFilter, Period, Threshold};
use hyperscale_plan::Plan;
use hyperscale_record::RunRecord;

use super::every;
use crate::timeline::{Clock, Timeline};

/// The periods whose exact metrics must be kept, because the time series gets coarser.
#[derive(Debug)]
pub struct KeptPeriods {
    /// In job time.
    pub periods: Vec<Period>,
    /// Whether they are needed for each datacenter.
    pub is_by_part: bool,
}

impl KeptPeriods {
    /// The periods of a running job.
    #[must_use]
    pub fn live(record: &RunRecord<'_>) -> Self {
        Self::of(&record.plan, Timeline::live(record).clock())
    }

    pub(crate) fn of(plan: &Plan, clock: &Clock) -> Self {
        let is_timed =
            |threshold: &&Threshold| threshold.during.is_some() || plan.skips_warmup(threshold);
        let timed = || plan.thresholds.iter().filter(is_timed);

        // The summary needs the time after the warm-up too, if the time series becomes coarse.
        let after_warmup = (!plan.run.warmup.is_zero()).then(|| clock.after_warmup());
        let ranges: BTreeSet<(Duration, Duration)> = timed()
            .map(|threshold| threshold.during.unwrap_or_else(|| clock.after_warmup()))
            .chain(after_warmup)
            .collect();

        // An empty period only keeps the points of the series from reaching across a border of `every`.
        let mut borders = BTreeSet::new();
        for threshold in &plan.thresholds {
            let Some(length) = threshold.every else { continue };
            let after_warmup = plan.skips_warmup(threshold).then(|| clock.after_warmup());
            let (from, _) = threshold.during.or(after_warmup).unwrap_or_default();
            borders.extend(every::borders(from, length, clock).map(|border| (border, border)));
        }

        let periodic = plan.thresholds.iter().filter(|threshold| threshold.every.is_some());
        Self {
            periods: ranges.into_iter().chain(borders).map(|range| clock.in_job(range)).collect(),
            is_by_part: timed()
                .chain(periodic)
                .any(|threshold| threshold.filter.datacenter != DatacenterFilter::All),
        }
    }
}

/// The number of windows that begin before the end of the warm-up, by a record from the end of a
/// batch that it does not have yet.
#[must_use]
pub fn warmup_windows(record: &RunRecord<'_>, batch: &Batch) -> u64 {
    let statistics = &record.statistics;
    let series = statistics.series();
    let first_window = statistics.workers.first_window(batch.workflow).unwrap_or(batch.window);

    // A setup that runs before the warm-up is left out with it.
    let running_since = series.start_of(first_window);
    let Some(end) = Timeline::live(record).warmup_end(batch.workflow, running_since, record.now)
    else {
        return u64::MAX;
    };

    let windows = end.as_millis().div_ceil(series.window().as_millis().max(1));
    statistics.first_own_window(u64::try_from(windows).unwrap_or(u64::MAX), batch)
}
