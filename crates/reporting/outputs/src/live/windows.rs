//! Sums windows into one batch per second, and tracks what has already been sent.
//!
//! A window has the metrics of a job for a span of time, which can be shorter or longer than a
//! second. When a worker reports late, the same window arrives again with larger counts.
//!
//! The gate that owns a job exports its metrics. After a failover, the next owner starts again from
//! the first window, and marks the batches that the previous owner has sent.
//!
//! Times are in milliseconds since the start of the job, unless noted otherwise.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use hyperscale_plan::Build;
use hyperscale_results::{ChartPlan, ChartWindow};

use crate::live::batch::{AlreadySent, Batch, DatacenterStats, Run, StepStats, TagStats};
use crate::live::counts::Counts;
use crate::live::custom::SentSeries;

const SECOND_MS: u64 = 1_000;
/// How long windows are kept, so that late data can update them.
pub(crate) const RETENTION_MS: u64 = 120 * SECOND_MS;

/// The most recent seconds of a job.
pub(crate) struct Windows {
    run: Arc<Run>,
    /// The end of the newest window.
    newest_ms: u64,
    /// The previous owner stopped sending somewhere in this range. It is `0..0` without a failover.
    failover_ms: Range<u64>,
    /// The requests within `failover_ms` that have not been reported as a [`PossibleGap`] yet.
    gap_requests: u64,
    /// By their number, counted from the start of the job.
    seconds: BTreeMap<u64, Second>,
}

/// Requests that count as sent, although the previous owner may have failed before sending them.
#[derive(Debug, PartialEq)]
pub(crate) struct PossibleGap {
    pub(crate) times_ms: Range<u64>,
    pub(crate) requests: u64,
}

impl Windows {
    pub(crate) fn new(plan: &ChartPlan) -> Self {
        Self {
            run: Arc::new(Run::new(plan)),
            newest_ms: 0,
            failover_ms: 0..0,
            gap_requests: 0,
            seconds: BTreeMap::new(),
        }
    }

    /// Sets the range within which the previous owner stopped sending.
    pub(crate) const fn resume_after(&mut self, failover_ms: Range<u64>) {
        self.failover_ms = failover_ms;
    }

    /// Adds a window, and returns a batch for each complete second that has changed.
    pub(crate) fn add(&mut self, window: &ChartWindow) -> Vec<Batch> {
        let number = window.at_ms / SECOND_MS;
        let key = (window.at_ms, window.length_ms);
        let is_repeat = match self.seconds.get(&number).and_then(|second| second.windows.get(&key))
        {
            Some(known) => known == window,
            // Old windows are delivered again later, merged into longer ones.
            None => window.at_ms < self.newest_ms,
        };
        if is_repeat {
            return Vec::new();
        }

        let end_ms = window.at_ms + window.length_ms;
        let second = self.seconds.entry(number).or_default();
        second.windows.insert(key, window.clone());
        second.end_ms = second.end_ms.max(end_ms).max((number + 1) * SECOND_MS);
        second.has_changed = true;
        self.newest_ms = self.newest_ms.max(end_ms);

        let oldest_retained = self.newest_ms.saturating_sub(RETENTION_MS) / SECOND_MS;
        self.seconds.retain(|number, _| *number >= oldest_retained);

        self.take_batches_until(self.newest_ms)
    }

    /// Returns the remaining batches at the end of the job. The last second may be partial.
    pub(crate) fn flush(&mut self) -> Vec<Batch> {
        self.take_batches_until(u64::MAX)
    }

    /// Returns the gap that a failover may have left, once all of its windows have arrived.
    pub(crate) fn take_possible_gap(&mut self) -> Option<PossibleGap> {
        if self.newest_ms < self.failover_ms.end || self.gap_requests == 0 {
            return None;
        }
        let requests = std::mem::take(&mut self.gap_requests);
        Some(PossibleGap { times_ms: self.failover_ms.clone(), requests })
    }

    fn take_batches_until(&mut self, until_ms: u64) -> Vec<Batch> {
        let mut batches = Vec::new();

        for second in self.seconds.values_mut() {
            if !second.has_changed || second.end_ms > until_ms {
                continue;
            }

            let already_sent = second.already_sent(self.failover_ms.end);
            let Some(batch) = second.take_batch(&self.run, already_sent) else { continue };
            if already_sent != AlreadySent::No && second.end_ms > self.failover_ms.start {
                self.gap_requests +=
                    batch.steps.iter().map(|step| step.increase.requests).sum::<u64>();
            }
            batches.push(batch);
        }
        batches
    }
}

/// The data of one second, or of one window if that is longer.
#[derive(Default)]
struct Second {
    /// The windows that start in this second, by start and length.
    windows: BTreeMap<(u64, u64), ChartWindow>,
    end_ms: u64,
    /// Whether a window has arrived since the last batch.
    has_changed: bool,
    /// The totals of the last batch, by step and datacenter index.
    sent_steps: BTreeMap<(String, u16), Counts>,
    /// The counts as of the last batch, by datacenter index.
    sent_loads: BTreeMap<u16, LoadCounts>,
    sent_metrics: SentSeries,
}

/// The counts of a datacenter in one second, which late data can raise.
#[derive(Clone, Copy, Default, PartialEq)]
struct LoadCounts {
    iterations: u64,
    started_requests: u64,
    in_flight: u32,
}

impl Second {
    /// Decides whether a previous owner that got as far as `sent_until_ms` has sent the next batch.
    fn already_sent(&self, sent_until_ms: u64) -> AlreadySent {
        // Late data that has reached this gate is new, even if its second is old.
        let is_update = !self.sent_steps.is_empty();

        if self.end_ms > sent_until_ms || is_update {
            AlreadySent::No
        } else if self.windows.values().any(|window| window.length_ms > SECOND_MS) {
            AlreadySent::AsSingleSeconds
        } else {
            AlreadySent::Yes
        }
    }

    /// Returns what has changed since the last batch, if anything, and remembers it as sent.
    fn take_batch(&mut self, run: &Arc<Run>, already_sent: AlreadySent) -> Option<Batch> {
        self.has_changed = false;

        let mut steps = self.take_steps(run);
        // The total of a tag replaces the one that was sent, so it must include unchanged steps.
        let tags = TagStats::from_steps(&steps);
        steps.retain(|step| step.increase.requests > 0 || !step.increase.checks.is_empty());

        let loads = self.take_loads(&run.datacenters);
        let mut metrics = self.sent_metrics.take_changes(self.windows.values());
        for metric in &mut metrics {
            run.add_workflow_tags(&mut metric.tags);
        }

        if steps.is_empty() && loads.is_empty() && metrics.is_empty() {
            return None;
        }
        let end_ms = run.started_ms + self.end_ms; // Batches use Unix time.
        Some(Batch { run: Arc::clone(run), end_ms, steps, tags, loads, metrics, already_sent })
    }

    /// Returns all steps, with their totals and their increase since the last call.
    fn take_steps(&mut self, run: &Run) -> Vec<StepStats> {
        let mut totals = BTreeMap::<(Build, &str, u16), Counts>::new();
        for window in self.windows.values() {
            for (build, cells) in [(Build::New, &window.cells), (Build::Old, &window.old_build)] {
                for cell in cells {
                    let total = totals.entry((build, &cell.step, cell.datacenter)).or_default();
                    total.add(&Counts::from_chart(cell, &run.outcomes));
                }
            }
        }

        let mut steps = Vec::new();
        for ((build, step, datacenter), total) in totals {
            let tags = run.step_tags(step, build);
            // Backends identify a series by its step, and many have no place for further tags.
            let step = match build {
                Build::New => step.to_owned(),
                Build::Old => format!("{step} (old build)"),
            };

            let previous = self.sent_steps.insert((step.clone(), datacenter), total.clone());
            let increase = match previous {
                Some(previous) => total.increase_since(&previous),
                None => total.clone(),
            };

            let datacenter =
                run.datacenters.get(usize::from(datacenter)).cloned().unwrap_or_default();
            steps.push(StepStats { step, datacenter, tags, total, increase });
        }
        steps
    }

    /// Returns the datacenters that are new in this second, or whose counts have changed since
    /// the last call. Each has its latest number of VUs, and its peak utilization and lag.
    /// Utilization is that of the busiest core, and lag is the p99 of the delay behind the
    /// schedule.
    fn take_loads(&mut self, datacenters: &[String]) -> Vec<DatacenterStats> {
        let mut loads = Vec::new();

        for (index, name) in (0..).zip(datacenters) {
            // A window has `None` for a datacenter that has not reported in it.
            let reports: Vec<_> = self
                .windows
                .values()
                .filter_map(|window| window.datacenters.get(usize::from(index))?.as_ref())
                .collect();
            let Some(latest) = reports.last() else { continue };

            let cells = self.windows.values().flat_map(|window| &window.cells);
            let own_cells = cells.filter(|cell| cell.datacenter == index);
            let counts = LoadCounts {
                iterations: reports.iter().map(|report| report.iterations).sum(),
                started_requests: own_cells.map(|cell| cell.sent.unwrap_or(cell.requests)).sum(),
                in_flight: latest.in_flight.unwrap_or(0),
            };
            let previous = self.sent_loads.insert(index, counts);

            if previous != Some(counts) {
                let previous = previous.unwrap_or_default();
                loads.push(DatacenterStats {
                    datacenter: name.clone(),
                    vus: latest.vus,
                    busy_share: reports.iter().map(|report| report.busy_share).fold(0.0, f64::max),
                    lag_ms: reports.iter().map(|report| report.lag_ms).fold(0.0, f64::max),
                    iterations: counts.iterations.saturating_sub(previous.iterations),
                    sent: counts.started_requests,
                    sent_increase: counts
                        .started_requests
                        .saturating_sub(previous.started_requests),
                    in_flight: counts.in_flight,
                });
            }
        }
        loads
    }
}
