//! Sums the batches of single seconds over longer periods.
//!
//! Some backends keep only the last value that they get in an interval of their own. The value of one
//! second would then stand for the whole interval, and a spike in any other second would be lost. A
//! value that covers the whole interval survives that.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hyperscale_metrics::{SparseHistogram, Values};

use crate::live::batch::{Batch, DatacenterStats, StepStats, TagStats};
use crate::live::counts::Counts;
use crate::live::custom::{SeriesStats, Tags};

/// The totals of the latest seconds, by their end in Unix seconds.
pub(crate) struct RecentSeconds {
    seconds: BTreeMap<u64, SecondTotals>,
    retained_seconds: u64,
}

#[derive(Default)]
struct SecondTotals {
    /// By step and datacenter.
    steps: BTreeMap<(String, String), Counts>,
    /// By the tag's name, its value, and the datacenter.
    tags: BTreeMap<(String, String, String), Counts>,
    /// By datacenter.
    loads: BTreeMap<String, DatacenterStats>,
    /// By name and tags.
    metrics: BTreeMap<(String, Tags), Values<SparseHistogram>>,
}

impl RecentSeconds {
    pub(crate) const fn new(retained_seconds: u64) -> Self {
        Self { seconds: BTreeMap::new(), retained_seconds }
    }

    /// Stores the totals of a batch, in place of any earlier ones for its second.
    pub(crate) fn add(&mut self, batch: &Batch) {
        let totals = self.seconds.entry(batch.end_seconds()).or_default();
        totals.steps.extend(batch.steps.iter().map(|step| (step_key(step), step.total.clone())));
        totals.tags.extend(batch.tags.iter().map(|tag| (tag_key(tag), tag.total.clone())));
        totals.loads.extend(batch.loads.iter().map(|load| (load.datacenter.clone(), load.clone())));
        totals
            .metrics
            .extend(batch.metrics.iter().map(|metric| (metric_key(metric), metric.values.clone())));

        let oldest = self.newest().saturating_sub(self.retained_seconds);
        self.seconds.retain(|second, _| *second >= oldest);
    }

    pub(crate) fn newest(&self) -> u64 {
        self.seconds.last_key_value().map_or(0, |(second, _)| *second)
    }

    /// A copy of a batch in which all totals cover a period. The increases remain those of the batch.
    pub(crate) fn over(&self, batch: &Batch, period: RangeInclusive<u64>) -> Batch {
        let period = Period(self.seconds.range(period).map(|(_, totals)| totals).collect());
        Batch {
            run: Arc::clone(&batch.run),
            end_ms: batch.end_ms,
            steps: batch.steps.iter().map(|step| period.step(step)).collect(),
            tags: batch.tags.iter().map(|tag| period.tag(tag)).collect(),
            loads: batch.loads.iter().map(|load| period.load(load)).collect(),
            metrics: batch.metrics.iter().map(|metric| period.metric(metric)).collect(),
            already_sent: batch.already_sent,
        }
    }
}

/// Some seconds, the oldest first.
struct Period<'a>(Vec<&'a SecondTotals>);

impl Period<'_> {
    fn step(&self, stats: &StepStats) -> StepStats {
        let key = step_key(stats);
        let mut total = sum(self.0.iter().filter_map(|second| second.steps.get(&key)));
        // Late data can be older than the period, but its checks must still be listed.
        for check in stats.increase.checks.keys() {
            total.checks.entry(check.clone()).or_default();
        }
        StepStats { total, ..stats.clone() }
    }

    fn tag(&self, stats: &TagStats) -> TagStats {
        let key = tag_key(stats);
        let total = sum(self.0.iter().filter_map(|second| second.tags.get(&key)));
        TagStats { total, ..stats.clone() }
    }

    /// The VUs and the unfinished requests are those at the end of the period.
    fn load(&self, stats: &DatacenterStats) -> DatacenterStats {
        let all = || self.0.iter().filter_map(|second| second.loads.get(&stats.datacenter));
        let latest = all().next_back().unwrap_or(stats);

        DatacenterStats {
            vus: latest.vus,
            in_flight: latest.in_flight,
            busy_share: all().map(|load| load.busy_share).fold(latest.busy_share, f64::max),
            sent: all().map(|load| load.sent).sum(),
            ..stats.clone()
        }
    }

    fn metric(&self, stats: &SeriesStats) -> SeriesStats {
        let key = metric_key(stats);
        stats.with_values(self.0.iter().filter_map(|second| second.metrics.get(&key)))
    }
}

fn sum<'a>(all: impl Iterator<Item = &'a Counts>) -> Counts {
    let mut total = Counts::default();
    all.for_each(|counts| total.add(counts));
    total
}

fn step_key(stats: &StepStats) -> (String, String) {
    (stats.step.clone(), stats.datacenter.clone())
}

fn tag_key(stats: &TagStats) -> (String, String, String) {
    (stats.name.clone(), stats.value.clone(), stats.datacenter.clone())
}

fn metric_key(stats: &SeriesStats) -> (String, Tags) {
    (stats.name.clone(), stats.tags.clone())
}
