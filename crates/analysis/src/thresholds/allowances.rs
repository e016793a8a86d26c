//! Collects the metrics on which the default limits, and the thresholds that replace them, are evaluated.

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_metrics::{DatacenterFilter, SparseHistogram, Stats, Threshold, matches_any};
use hyperscale_model::PartIndex;

use super::scopes::Times;
use super::{Evaluator, FinalEvaluation};
use crate::verdict::allowance::{Allowance, AllowanceKind};

impl<'r> Evaluator<'r> {
    /// The metrics of a job without its warm-up, unless it has ended during that.
    pub(crate) fn measured<'a>(&self, end: FinalEvaluation<'a>) -> Cow<'a, Stats<SparseHistogram>> {
        match self.after_warmup(end) {
            Some(time) => Cow::Owned(self.merged(Some(time), &DatacenterFilter::All, end)),
            None => Cow::Borrowed(&end.metrics.totals),
        }
    }

    /// The thresholds on failures, each with its part of the `measured` metrics.
    pub(crate) fn allowances(
        &self,
        measured: &'r Stats<SparseHistogram>,
        end: FinalEvaluation<'_>,
    ) -> Vec<Allowance<'r>> {
        let after_warmup = self.after_warmup(end);
        let stats_of = |Threshold { during, filter, .. }: &Threshold| {
            if during.is_none() && !matches!(filter.datacenter, DatacenterFilter::Named(_)) {
                return Cow::Borrowed(measured);
            }

            let (start, _) = after_warmup.unwrap_or_default();
            let time = during.map(|(from, to)| (from.max(start), to)).or(after_warmup);
            Cow::Owned(self.merged(time, &filter.datacenter, end))
        };

        let thresholds =
            self.plan.thresholds.iter().filter(|threshold| !threshold.is_about_servers());
        let allowances = thresholds.filter_map(|threshold| {
            Some(Allowance::new(
                self.plan,
                threshold,
                AllowanceKind::of(threshold)?,
                stats_of(threshold),
            ))
        });
        allowances.collect()
    }

    fn after_warmup(&self, end: FinalEvaluation<'_>) -> Option<(Duration, Duration)> {
        let (from, to) = end.clock.after_warmup();
        (!self.plan.run.warmup.is_zero() && end.clock.has_run_after(from)).then_some((from, to))
    }

    /// The metrics of some datacenters in a range of test time, or in the whole job.
    fn merged(
        &self,
        time: Option<(Duration, Duration)>,
        datacenters: &DatacenterFilter,
        FinalEvaluation { metrics, clock, load_end, .. }: FinalEvaluation<'_>,
    ) -> Stats<SparseHistogram> {
        let during = time.map(|time| clock.in_job(time));
        let times =
            Times { elapsed: clock.elapsed, load_end, run: Duration::ZERO, during, left_out: None };
        let totals = |part: PartIndex| metrics.parts.get(usize::from(part.0)).cloned();

        let mut merged = Stats::default();
        for (name, stats) in
            self.reader.selected(self.plan, &self.record.datacenter_names(), times, totals)
        {
            if !matches!(datacenters, DatacenterFilter::Named(names) if !matches_any(names, name)) {
                merged.merge(&stats);
            }
        }
        if during.is_some() { metrics.with_overdue(merged) } else { merged }
    }
}
