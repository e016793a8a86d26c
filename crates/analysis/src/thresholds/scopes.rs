//! Selects the metrics that a threshold reads, and computes its value while the job runs.
//!
//! `names` always lists the datacenter of each part, by the index of the part.

use std::time::Duration;

use hyperscale_metrics::{
    ChartPoint, DatacenterMetrics, Period, SparseHistogram, Stats, ThresholdResult, evaluate,
};
use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_plan::{BuiltIn, DatacenterFilter, Plan, Threshold};
use hyperscale_record::Statistics;
use hyperscale_results::{ThresholdView, threshold_scope};

use crate::timeline::Lifecycle;
use crate::waits::Hang;

/// Maximum delay from the end of a load on its workers to the end time that its manager reports.
const END_REPORTED_WITHIN: Duration = Duration::from_millis(250);

/// Times that a threshold evaluation depends on.
#[derive(Clone, Copy)]
pub(crate) struct Times<'a> {
    /// The job's time.
    pub(crate) elapsed: Duration,
    /// The end of the load, if the job is over.
    pub(crate) load_end: Option<Duration>,
    /// Divisor of rates.
    pub(crate) run: Duration,
    /// The threshold's `during`, in the job's time.
    pub(crate) during: Option<Period>,
    /// Set if the setup and the teardown do not count.
    pub(crate) left_out: Option<&'a Lifecycle>,
}

impl Times<'_> {
    /// Whether the threshold reads the totals as they are.
    pub(crate) const fn covers_totals(self) -> bool {
        self.during.is_none() && self.left_out.is_none()
    }
}

/// Reads the merged metrics of a job for its thresholds.
#[derive(Clone, Copy)]
pub(crate) struct MetricReader<'a> {
    pub(crate) statistics: &'a Statistics,
}

impl MetricReader<'_> {
    /// Evaluates a threshold of a running job.
    pub(crate) fn evaluate_threshold(
        &self,
        threshold: &Threshold,
        plan: &Plan,
        names: &[&str],
        times: Times<'_>,
    ) -> ThresholdResult {
        if !times.covers_totals() {
            let stats = self.selected(plan, names, times, |part| self.sparse_totals(part));
            let stats = stats.iter().map(|(name, stats)| (*name, stats));
            let scopes = self.scopes(threshold, stats, times, false);
            return evaluate(threshold, plan.names(), &scopes, times.run, false);
        }

        let empty = Stats::default();
        let stats = names.iter().zip(0..).map(|(name, part)| {
            (*name, self.statistics.of_part(PartIndex(part)).unwrap_or(&empty))
        });
        let scopes = self.scopes(threshold, stats, times, false);
        evaluate(threshold, plan.names(), &scopes, times.run, false)
    }

    /// Evaluates a threshold as if the requests in flight ended now, and returns the result if it
    /// fails even so. Those requests can only get slower.
    pub(crate) fn failure_with_pending(
        &self,
        threshold: &Threshold,
        plan: &Plan,
        names: &[&str],
        times: Times<'_>,
    ) -> Option<ThresholdResult> {
        // The age of a request can only prove that an upper limit on the latency is exceeded, and
        // is only used for thresholds that abort the job.
        if !threshold.aborts_on_pending_requests() {
            return None;
        }
        let mut by_datacenter = self.selected(plan, names, times, |part| self.sparse_totals(part));
        let (from, to) = times.during.unwrap_or((Duration::ZERO, Duration::MAX));
        for (attempt, source) in &self.statistics.attempts {
            // A period may have a single entry for all datacenters.
            let index =
                if by_datacenter.len() == 1 { 0 } else { usize::from(attempt.shard.part.0) };
            if let Some((_, stats)) = by_datacenter.get_mut(index) {
                // The ages were measured at `until`, the end of the source's newest window.
                let is_in_period = |age| (from..to).contains(&source.until.saturating_sub(age));
                source.pending.add_to_latencies(stats, is_in_period);
            }
        }

        let has_hang = self.add_requests_lost_in_hangs(plan, times, &mut by_datacenter);

        let stats = by_datacenter.iter().map(|(name, stats)| (*name, stats));
        let is_final = false; // The job is running, so more metrics will arrive.
        let scopes = self.scopes(threshold, stats, times, is_final);
        let mut result = evaluate(threshold, plan.names(), &scopes, times.run, is_final);
        // A few VUs that hang never collect many samples, and a maximum cannot recover anyway. A
        // tentative result has too few samples to abort the job.
        result.is_tentative &=
            threshold.aggregate != hyperscale_metrics::Aggregate::Max && !has_hang;
        (!result.passes).then_some(result)
    }

    /// Adds the requests that VUs would have sent if all VUs of their workflow did not hang. Returns
    /// whether there is such a workflow.
    fn add_requests_lost_in_hangs(
        &self,
        plan: &Plan,
        times: Times<'_>,
        by_datacenter: &mut [(&str, Stats<SparseHistogram>)],
    ) -> bool {
        let (from, to) = times.during.unwrap_or((Duration::ZERO, Duration::MAX));
        let mut has_hang = false;

        for workflow in (0..).map(WorkflowIndex).take(plan.workflows.len()) {
            let Some(silence) = self.silence_of(workflow) else { continue };
            let began = times.elapsed.saturating_sub(silence);
            let in_period = times.elapsed.min(to).saturating_sub(began.max(from));

            let hang = Hang { plan, workflow, silence, in_period, period: times.run };
            for (_, stats) in &mut *by_datacenter {
                has_hang |= hang.add_lost_requests(stats);
            }
        }
        has_hang
    }

    /// The time for which all VUs of a workflow have been waiting for their requests, if they are.
    fn silence_of(&self, workflow: WorkflowIndex) -> Option<Duration> {
        let attempts =
            self.statistics.attempts.iter().filter(|(id, _)| id.shard.workflow == workflow);
        let running = attempts.filter(|(_, source)| !source.has_ended && source.vus > 0);
        let silences = running.map(|(_, source)| {
            let (waiting, youngest) = source.pending.count_and_youngest();
            if waiting >= source.vus { youngest } else { Duration::ZERO }
        });
        silences.min().filter(|silence| !silence.is_zero())
    }

    /// The metrics that a threshold covers: those of its period, or else the `totals` of each part.
    pub(crate) fn selected<'n>(
        &self,
        plan: &Plan,
        names: &[&'n str],
        times: Times<'_>,
        totals: impl Fn(PartIndex) -> Option<Stats<SparseHistogram>>,
    ) -> Vec<(&'n str, Stats<SparseHistogram>)> {
        if let Some(period) = times.during {
            let mut due = self.due_in(period, names);
            if let Some(lifecycle) = times.left_out {
                due.iter_mut().for_each(|(_, stats)| lifecycle.remove_from(plan, stats));
            }
            return due;
        }

        let mut by_part = Vec::new();
        for (name, part) in names.iter().zip((0..).map(PartIndex)) {
            let mut stats = totals(part).unwrap_or_default();
            if let Some(lifecycle) = times.left_out {
                lifecycle.remove_from_totals(plan, Some(part), &mut stats);
            }
            by_part.push((*name, stats));
        }
        by_part
    }

    fn sparse_totals(&self, part: PartIndex) -> Option<Stats<SparseHistogram>> {
        self.statistics.of_part(part).map(Stats::to_sparse)
    }

    /// Metrics of the requests due in a period: by datacenter if available, otherwise merged.
    fn due_in<'n>(
        &self,
        (from, to): Period,
        names: &[&'n str],
    ) -> Vec<(&'n str, Stats<SparseHistogram>)> {
        let Some(by_part) = self.statistics.over_time.by_part() else {
            return vec![("", self.statistics.series().between(from, to))];
        };
        let due_in_part =
            |part| by_part.get(&PartIndex(part)).map(|series| series.between(from, to));
        names.iter().copied().zip((0..).map(|part| due_in_part(part).unwrap_or_default())).collect()
    }

    /// The metrics of each datacenter, in the job's order, with the VUs that a threshold evaluates.
    pub(crate) fn scopes<'a, H>(
        &self,
        threshold: &Threshold,
        by_datacenter: impl Iterator<Item = (&'a str, &'a Stats<H>)>,
        times: Times<'_>,
        is_final: bool,
    ) -> Vec<DatacenterMetrics<'a, H>> {
        let is_of_vus = threshold.metric == BuiltIn::Vus.definition().name;

        let mut scopes = Vec::new();
        for ((datacenter, stats), part) in by_datacenter.zip(0..) {
            let vus = match threshold.filter.datacenter {
                _ if !is_of_vus => None,
                // Datacenters need not have had their last VUs at the same time. Their total is
                // therefore read at one time, and booked under the first datacenter.
                DatacenterFilter::All if part > 0 => None,
                DatacenterFilter::All => self.threshold_vus(None, times, is_final),
                DatacenterFilter::Each | DatacenterFilter::Named(_) => {
                    self.threshold_vus(Some(PartIndex(part)), times, is_final)
                }
            };
            scopes.push(DatacenterMetrics { datacenter, stats, vus: vus.unwrap_or(0) });
        }
        scopes
    }

    /// The VUs of one part, or of all parts: the current number while the threshold's period lasts,
    /// and afterward the last number above zero in that period.
    fn threshold_vus(
        &self,
        part: Option<PartIndex>,
        times: Times<'_>,
        is_final: bool,
    ) -> Option<u32> {
        let (from, to) = times.during.unwrap_or((Duration::ZERO, Duration::MAX));
        if !is_final && times.elapsed < to {
            let current = self
                .statistics
                .vus_of(times.elapsed, |other| part.is_none_or(|part| part == other))?;
            // At a low arrival rate, no VU is active between iterations.
            return if current > 0 { Some(current) } else { self.last_vus(part, from, to) };
        }

        // Windows after the load's end have the VUs of only some datacenters, or of a cleanup
        // workflow.
        let under_load = times.load_end.and_then(|end| {
            let last_full_window =
                end.saturating_sub(self.statistics.series().window() + END_REPORTED_WITHIN);
            self.last_vus(part, from, last_full_window.min(to))
        });
        under_load.or_else(|| self.last_vus(part, from, to))
    }

    /// The VUs in the last window of a period that has any, in one part or in all parts.
    fn last_vus(&self, part: Option<PartIndex>, from: Duration, to: Duration) -> Option<u32> {
        let vus_at = |point: &ChartPoint| -> u32 {
            point
                .sources
                .iter()
                .filter(|source| part.is_none_or(|part| part == source.datacenter))
                .map(|source| source.vus)
                .sum()
        };
        let last_window = self
            .statistics
            .charts()
            .period_sum((to.saturating_sub(self.statistics.series().window()), to));
        self.statistics
            .charts()
            .within(from, to)
            .chain(last_window)
            .map(vus_at)
            .filter(|vus| *vus > 0)
            .last()
    }
}

pub(crate) fn threshold_view(
    threshold: &Threshold,
    result: &ThresholdResult,
    failing_since: Option<Duration>,
) -> ThresholdView {
    let since = if result.passes { None } else { failing_since.map(|since| since.as_millis()) };
    ThresholdView {
        expression: threshold.expression.clone(),
        scope: threshold_scope(threshold),
        passed: result.passes,
        value: result.value,
        unit: threshold.unit.clone(),
        broken_since_ms: since.and_then(|since| u64::try_from(since).ok()),
        ..ThresholdView::default()
    }
}
