//! Puts the verdict, the summary, and the time series of a run together.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Histogram, SparseHistogram, Stats};
use hyperscale_model::{EndStatus, PartIndex, RELEASE, Verdict};
use hyperscale_plan::{IdleCause, Plan, Split};
use hyperscale_record::{RunEnd, RunRecord};
use hyperscale_results::{
    AccountView, Charts, DatacenterSkew, EventRecord, GapView, GeneratorView, IdleView, JobResult,
    MeasuredJob, Objection, RESULT_FORMAT, SeriesPoint, Summary, ThresholdView, millis,
};

use crate::collected::collect_warnings;
use crate::conclude::{add_analysis, refine_after_warmup};
use crate::datacenters::{datacenter_rows, describe_lost_datacenter, placement_warnings};
use crate::final_metrics::FinalMetrics;
use crate::generator::{GeneratorFacts, generator_health};
use crate::python::timed_in_python;
use crate::rows::rows_views;
use crate::timeline::{Clock, StageInput, separate_lifecycle, stages};
use crate::verdict::verdict;
use crate::verdict::work::cause_of_lost_metrics;
use crate::workers::{JobNames, summarize};

/// The intermediate results from which a job's verdict and summary are built.
pub(super) struct FinishedRun<'a> {
    pub(super) record: &'a RunRecord<'a>,
    pub(super) plan: &'a Plan,
    pub(super) end: &'a RunEnd,
    /// False if the job ended before it could test anything.
    pub(super) is_evaluated: bool,
    pub(super) accounts: Vec<AccountView>,
    pub(super) gaps: Vec<GapView>,
    pub(super) clock: Clock,
    pub(super) metrics: FinalMetrics,
    pub(super) skew: Option<DatacenterSkew>,
    pub(super) workflow_starts: Vec<Option<Duration>>,
    /// The plan with the stages that a director has set, which are too many to list in reports.
    pub(super) analyzed_plan: Plan,
    /// The plan's thresholds, followed by a row for each objection that fails the run.
    pub(super) thresholds: Vec<ThresholdView>,
    pub(super) objections: Vec<Objection>,
    pub(super) events: Vec<EventRecord>,
    /// Whether load or metrics are missing.
    pub(super) is_partial: bool,
}

impl FinishedRun<'_> {
    fn generator(&self, totals: &Stats<Histogram>) -> GeneratorView {
        let statistics = &self.record.statistics;
        generator_health(&GeneratorFacts {
            plan: self.plan,
            account: &self.accounts,
            stats: totals,
            duration: self.clock.duration(),
            busiest_core: statistics.busiest_core,
            limited: self.metrics.saturation,
        })
    }

    fn summary(&self) -> Summary {
        let Self { record, clock, metrics, .. } = self;
        let (verdict, inconclusive) = if self.is_evaluated {
            verdict(&self.thresholds, &self.objections)
        } else {
            (Verdict::NotEvaluated, None)
        };
        let parts: Vec<_> = metrics.parts.iter().map(to_dense).collect();
        let datacenters = datacenter_rows(record, |part| parts.get(usize::from(part.0)));

        let totals = to_dense(&metrics.totals);
        let mut shown = Cow::Borrowed(&totals);
        if !clock.lifecycle.is_empty() && clock.separates_lifecycle() {
            clock.lifecycle.remove_preparation(self.plan, shown.to_mut());
        }
        let measured = MeasuredJob {
            job: record.job,
            plan: self.plan,
            status: &self.end.status,
            stats: &shown,
            duration: clock.duration(),
            running: &clock.workflow_lengths(),
        };

        let mut summary = Summary {
            verdict,
            inconclusive,
            objections: self.objections.clone(),
            thresholds: self.thresholds.clone(),
            account: self.accounts.clone(),
            partial: self.is_partial,
            gaps: self.gaps.clone(),
            rows: rows_views(self.plan, &record.rows()),
            late_requests: record.outcomes().map(|end| end.late_requests).sum(),
            generator: self.generator(&totals),
            datacenters,
            recipients: metrics.recipients.clone(),
            load_started_ms: millis(clock.origin()),
            waited_ms: millis(clock.test.idle_time(IdleCause::Waiting)),
            paused_ms: millis(clock.test.idle_time(IdleCause::Paused)),
            apart: self.skew.as_ref().map(ToString::to_string),
            ..Summary::of_metrics(measured)
        };
        separate_lifecycle(&mut summary, self.plan, clock, &totals);
        if self.plan.policies.has_external_requests {
            summary.script_warnings.extend(timed_in_python(&totals));
        }
        if let Some(warning) = record.statistics.screenshots.warning()
            && !summary.script_warnings.iter().any(|known| known == warning)
        {
            summary.script_warnings.push(warning.to_owned());
        }

        // A step without metrics may have run on a worker that was lost.
        if self.accounts.iter().any(|account| cause_of_lost_metrics(account).is_some()) {
            summary.never_ran.clear();
        }

        // Datacenters that each run the whole test also collect their own lists.
        let is_each = self.plan.run.split == Split::Each;
        let scopes =
            if is_each { &metrics.parts[..] } else { std::slice::from_ref(&metrics.totals) };
        for stats in scopes {
            summary.script_warnings.extend(collect_warnings(self.plan, &stats.series));
        }

        summary.script_warnings.extend_from_slice(&self.end.cleanup_warnings);

        // A part that was given up also ends as timed out, although the job has met its deadline.
        if self.end.status == EndStatus::TimedOut
            && !self.end.is_over_deadline
            && let Some(cause) = describe_lost_datacenter(record)
        {
            summary.cause = Some(cause);
        }
        summary
    }

    /// Combines the summary with the time series, the events, and the findings.
    pub(super) fn result(&self, by_due: &[SeriesPoint], charts: Charts) -> JobResult {
        let Self { record, clock, metrics, .. } = self;
        let statistics = &record.statistics;

        let is_coarse = statistics.has_coarse_series();
        let mut result = JobResult {
            format: RESULT_FORMAT.version,
            written_by: Some(RELEASE.to_owned()),
            workflow_starts_ms: self
                .workflow_starts
                .iter()
                .map(|start| start.map(millis))
                .collect(),
            idle: IdleView::all(&clock.test),
            summary: self.summary(),
            client: Some(record.client.clone()),
            plan: record.plan_as_run(),
            started: record.started,
            series: SeriesPoint::all(statistics.series(), |point| {
                metrics.with_overdue(point.stats.clone())
            }),
            // A script's summary adds up the series, unless it finds exact values here.
            script_totals: if is_coarse && self.plan.policies.records_own_metrics {
                metrics.totals.series.clone()
            } else {
                Vec::new()
            },
            exchanges: statistics.exchanges.clone(),
            events: self.events.clone(),
            charts,
            // `add_analysis` fills this in below, from the metrics scraped from the target.
            target_metrics: None,
            screenshots: statistics.screenshots.complete().cloned().collect(),
            saved_rows: statistics.saved_rows.batches().to_vec(),
            // The gate adds the record once that has no private values.
            record: None,
            // Only a capacity search has trials.
            failing_trial: None,
        };

        let (plan, sent, by_end) = (self.plan, &metrics.sent, &result.series);
        result.summary.stages = stages(StageInput { plan, clock, sent, by_end, by_due });

        // Shared iterations that no worker has started count as dropped. No window has them, but
        // the series must add up to the totals.
        if let Some(last) = result.series.last_mut() {
            last.stats.merge(&metrics.dropped);
        }
        // The k6 runtime records a `vus` metric itself. Otherwise, it is derived from the series.
        if !result.plan.policies.records_own_metrics {
            result.count_vus();
        }

        result.add_errors(statistics.errors.table());

        // The analysis reads the load from the plan.
        let stored_plan = std::mem::replace(&mut result.plan, self.analyzed_plan.clone());
        add_analysis(&mut result, by_due, &statistics.slowest, &statistics.scraped);
        result.plan = stored_plan;
        if is_coarse && result.summary.after_warmup.is_some() {
            let (from, to) = clock.in_job(clock.after_warmup());
            let exact = metrics.with_overdue(statistics.series().between(from, to));
            refine_after_warmup(&mut result, by_due, &exact);
        }

        let window = statistics.series().window();
        result.add_errors_after_warmup(statistics.errors.table(), by_due, window);
        self.add_workers(&mut result.summary);
        self.add_datacenters_after_warmup(&mut result.summary);
        result
    }

    /// Adds the statistics of each worker, and the warnings about those that differ.
    fn add_workers(&self, summary: &mut Summary) {
        let datacenters = self.record.datacenter_names();
        let workflows: Vec<&str> =
            self.plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
        let names = JobNames { datacenters: &datacenters, workflows: &workflows };
        let findings = summarize(&self.record.statistics.workers, names, &self.metrics.totals);

        summary.workers = findings.rows;
        summary.worker_warnings = findings.warnings;
        summary.placement_warnings = placement_warnings(self.record);
        if let Some(after_warmup) = &mut summary.after_warmup {
            after_warmup.workers = findings.rows_after_warmup;
        }
    }

    fn add_datacenters_after_warmup(&self, summary: &mut Summary) {
        let Some(after_warmup) = &mut summary.after_warmup else { return };
        let reported =
            self.record.statistics.workers.datacenters_after_warmup(&self.metrics.totals);
        let Some(reported) = reported else { return };

        let parts: BTreeMap<PartIndex, Stats<Histogram>> = reported
            .iter()
            .map(|(part, stats)| (*part, to_dense(&self.metrics.with_overdue(stats.to_sparse()))))
            .collect();
        after_warmup.datacenters = datacenter_rows(self.record, |part| parts.get(&part));
    }
}

fn to_dense(sparse: &Stats<SparseHistogram>) -> Stats<Histogram> {
    let mut dense = Stats::default();
    dense.merge(sparse);
    dense
}
