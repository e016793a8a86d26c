//! The result of a job: at its end, or so far, for a client that may lose the gate.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_metrics::{Histogram, SparseHistogram, Stats};
use hyperscale_model::{EndStatus, JobId, PartIndex, RELEASE, Time, Verdict, WorkflowIndex};
use hyperscale_plan::{IdleCause, Load, Plan, Split};
use hyperscale_results::timeline::{Clock, JobProgress, StageInput, StageView};
use hyperscale_results::{
    AccountView, Charts, DatacenterFigures, DatacenterSkew, GapView, GeneratorSaturation, IdleView,
    JobNames, JobResult, RESULT_FORMAT, SeriesPoint, Summary, SummaryInput, UnjudgedFailures,
    max_missing, moment, unreached_peak, verdict,
};
use hyperscale_wire::RowsUsed;

use crate::Gate;
use crate::datacenters::NodeNames;
use crate::owner::attachments::MissingAttachments;
use crate::owner::final_metrics::FinalMetrics;
use crate::owner::iteration_counters::{collect_warnings, evaluation_failure};
use crate::owner::thresholds::{FinalEvaluation, cause_of_lost_metrics, is_interrupted};
use crate::owner::{OwnedJob, lost_rows, millis};
use crate::replicas::Replication;
use crate::reply::{Reply, RequestId};
use crate::state::{DirectionEnd, Job, LeftOut, PartEnd};

/// How a job ends whose parts all have an end.
pub(super) struct Closing {
    pub(super) status: EndStatus,
    /// The present job time, which includes any wait for a lost datacenter.
    pub(super) elapsed: Duration,
    /// Set if metrics of some part have not arrived.
    pub(super) is_incomplete: bool,
}

/// The intermediate results from which a job's verdict and summary are built.
struct FinishedRun<'a> {
    state: &'a Job,
    status: &'a EndStatus,
    accounts: Vec<AccountView>,
    gaps: Vec<GapView>,
    clock: Clock,
    metrics: FinalMetrics,
    skew: Option<DatacenterSkew>,
    charts: Charts,
    workflow_starts: Vec<Option<Duration>>,
    /// The plan with the stages that a director has set, which are too many to list in reports.
    analyzed_plan: Plan,
    /// The failed requests that no threshold selects.
    unjudged: UnjudgedFailures,
    is_partial: bool,
}

impl Gate {
    /// Responds with the result that a running job would have if this gate were lost now.
    pub(crate) fn interim_result(&mut self, now: Time, id: RequestId, job: JobId) {
        let Some((owned, state)) = self.owned_jobs.get(&job).zip(self.state.jobs.get(&job)) else {
            let message = "the job has not finished yet, and another gate has its metrics";
            return self.reply_error(id, RequestErrorKind::NotEnded, message);
        };

        // A result needs an end for each part, so the open parts end in a copy of the job.
        let mut state = state.clone();
        // Despite this status, an interim result never passes: `interim` sets `cut_short`, which
        // makes the verdict inconclusive.
        let status = EndStatus::Completed;
        for (index, (_, end)) in state.parts.iter_mut().enumerate() {
            let report = owned.report(index);
            end.get_or_insert_with(|| PartEnd {
                interrupted: report.map(|report| report.interrupted.clone()).unwrap_or_default(),
                rows: report.map(|report| report.rows.clone()).unwrap_or_default(),
                ..PartEnd::new(status.clone())
            });
        }

        let length = owned.statistics.series().newest();
        let reason = format!(
            "the gate was lost, and the metrics end at {}",
            moment(millis(length), millis(owned.live_timeline(&state, length).clock().origin()))
        );
        let mut copy = OwnedJob { cut_short: Some(reason.clone()), ..owned.copy_for_result() };
        copy.add_job_event(length, "ended", reason);

        // The result is incomplete, because it lacks the metrics that have not arrived yet.
        let closing = Closing { status, elapsed: length, is_incomplete: true };
        let names = self.datacenters.names().clone();
        let bytes = copy.statistics.estimated_bytes();
        let build = move || copy.result(&state, &closing, &names);
        self.compute(now, bytes, build, move |gate, _, (result, _)| {
            gate.reply(id, Reply::Results(Arc::new(result)));
        });
    }
}

impl OwnedJob {
    /// A copy of all that a result needs.
    pub(super) fn copy_for_result(&self) -> Self {
        Self {
            plan: Arc::clone(&self.plan),
            plan_error: None,
            secrets: self.secrets.clone(),
            statistics: self.statistics.clone(),
            rates: Default::default(),
            changes: Vec::new(),
            // The copy is never replicated, so its tracker starts empty (`true`).
            replication: Replication::new(true),
            parts: self.parts.clone(),
            failing_since: self.failing_since.clone(),
            thresholds: self.thresholds.clone(),
            events: self.events.clone(),
            watchers: Vec::new(),
            exporting: Default::default(),
            missing_attachments: MissingAttachments::default(),
            cut_short: None,
            ending: None,
            ..*self
        }
    }

    /// Evaluates the job for the last time, and builds its result. Also returns whether that is
    /// partial, which means that load or metrics are missing.
    pub(super) fn result(
        &mut self,
        state: &Job,
        closing: &Closing,
        names: &NodeNames,
    ) -> (JobResult, bool) {
        let Closing { ref status, elapsed, is_incomplete } = *closing;
        self.statistics.finish_series();

        let progress =
            if self.cut_short.is_some() { JobProgress::CutShort } else { JobProgress::Ended };
        let timeline = self.timeline(state, elapsed, progress);

        let gaps = timeline.gaps(&|worker| names.of(worker));
        let unreported = timeline.workflows_with_lost_metrics();
        let is_partial = is_incomplete
            || !state.left_out.is_empty()
            || !gaps.is_empty()
            || !unreported.is_empty()
            || state.part_ends().any(|end| end.is_missing);

        let clock = timeline.clock().clone();
        let load_end = timeline.load_end();
        let skew = timeline.largest_skew();
        let metrics = FinalMetrics::of(self, &timeline);
        let accounts = timeline.account_views(&metrics.sent);
        let charts = self.all_charts(&timeline.schedule());
        let workflows = (0..).map(WorkflowIndex).take(self.plan.workflows.len());
        let workflow_starts = workflows.map(|index| timeline.start_of(index)).collect();
        let analyzed_plan = self.with_directed_stages(self.plan_of_result(state), state, &timeline);
        drop(timeline);

        self.keep_periods(&clock);
        let end = FinalEvaluation { status, metrics: &metrics, clock: &clock, load_end };
        self.evaluate_thresholds(state, clock.elapsed, Some(end));
        let unjudged = self.unjudged_failures(&state.datacenter_names(), &clock, &metrics);

        if self.cut_short.is_some() {
            for threshold in &mut self.thresholds {
                threshold.passed = false;
                threshold.not_judged = Some("the gate was lost".to_owned());
            }
        } else if *status == EndStatus::Completed {
            // Even without thresholds, a job fails if it cannot have tested its target, for example
            // because it sent no request.
            self.add_load_failures(&metrics.totals, &unjudged, &accounts);
            self.thresholds.extend(evaluation_failure(&self.plan, &metrics.totals));
        }
        if self.cut_short.is_none() {
            let rows = self.statistics.saved_rows.batches();
            self.thresholds.extend(lost_rows::failures(&self.plan, rows, &accounts, &unreported));
        }

        let run = FinishedRun {
            state,
            status,
            accounts,
            gaps,
            clock,
            metrics,
            skew,
            charts,
            workflow_starts,
            analyzed_plan,
            unjudged,
            is_partial,
        };
        (self.assemble_result(run), is_partial)
    }

    /// The verdict, with the reason if it is inconclusive.
    fn final_verdict(&self, run: &FinishedRun<'_>) -> (Verdict, Option<String>) {
        if self.cut_short.is_some() {
            return (Verdict::Inconclusive, self.cut_short.clone());
        }
        let was_stopped_before_load = !run.clock.has_begun() && is_interrupted(run.status);
        if run.state.started.is_none() || was_stopped_before_load {
            return (Verdict::NotEvaluated, None);
        }

        // With best effort, the test accepts that its datacenters do not run at the same time.
        let skew = if self.plan.run.best_effort.is_some() { None } else { run.skew.as_ref() };
        let max_missing = max_missing(&self.plan);
        match verdict(&self.thresholds, &run.accounts, skew, max_missing) {
            (Verdict::Passed | Verdict::NotEvaluated | Verdict::Inconclusive, _)
                if run.state.direction.end == Some(DirectionEnd::Lost) =>
            {
                (Verdict::Inconclusive, Some(DirectionEnd::Lost.in_words()))
            }
            (Verdict::Passed | Verdict::NotEvaluated, _)
                if !run.state.direction.has_taken_over()
                    && let Some(reason) = unreached_peak(&self.plan, max_missing) =>
            {
                (Verdict::Inconclusive, Some(reason))
            }
            decided => decided,
        }
    }

    fn summary(&self, run: &FinishedRun<'_>) -> Summary {
        let FinishedRun { state, clock, metrics, unjudged, .. } = run;
        let (verdict, inconclusive) = self.final_verdict(run);
        let rows: Vec<RowsUsed> = state.part_ends().flat_map(|end| end.rows.clone()).collect();
        let parts: Vec<_> = metrics.parts.iter().map(to_dense).collect();
        let datacenters = self.datacenters(state, |part| parts.get(usize::from(part.0)));

        let totals = to_dense(&metrics.totals);
        let input = SummaryInput {
            job: self.id,
            plan: &self.plan,
            status: run.status,
            verdict,
            inconclusive: inconclusive.as_deref(),
            account: &run.accounts,
            thresholds: &self.thresholds,
            gaps: &run.gaps,
            rows: &rows,
            late_requests: state.part_ends().map(|end| end.late_requests).sum(),
            is_incomplete: run.is_partial,
            duration: clock.duration(),
            running: &clock.workflow_lengths(),
            stats: &totals,
            datacenters: &datacenters,
            busiest_core: self.statistics.busiest_core(),
            limited: GeneratorSaturation::of(
                self.statistics.series().iter().map(|(_, length, point)| (length, point)),
            ),
        };

        let mut summary = Summary {
            load_started_ms: millis(clock.origin()),
            waited_ms: millis(clock.test.idle_time(IdleCause::Waiting)),
            paused_ms: millis(clock.test.idle_time(IdleCause::Paused)),
            // These failures are only shown if they are a significant fraction of some workflow's
            // requests.
            unjudged_failures: unjudged
                .are_many(&self.plan, &metrics.totals)
                .then(|| unjudged.count()),
            apart: run.skew.as_ref().map(ToString::to_string),
            ..Summary::build(input)
        };
        summary.separate_lifecycle(&self.plan, clock, &totals);
        if let Some(warning) = self.statistics.screenshots.warning()
            && !summary.script_warnings.iter().any(|known| known == warning)
        {
            summary.script_warnings.push(warning.to_owned());
        }

        // A step without metrics may have run on a worker that was lost.
        if run.accounts.iter().any(|account| cause_of_lost_metrics(account).is_some()) {
            summary.never_ran.clear();
        }

        // Datacenters that each run the whole test also collect their own lists.
        let is_each = self.plan.run.split == Split::Each;
        let scopes =
            if is_each { &metrics.parts[..] } else { std::slice::from_ref(&metrics.totals) };
        for stats in scopes {
            summary.script_warnings.extend(collect_warnings(&self.plan, &stats.series));
        }

        // A part that was given up also ends as timed out, although the job has met its deadline.
        if *run.status == EndStatus::TimedOut
            && !state.is_over_limit
            && let Some(cause) = describe_lost_datacenter(state)
        {
            summary.cause = Some(cause);
        }
        summary
    }

    /// Combines the summary with the time series, the events, and the findings.
    fn assemble_result(&self, mut run: FinishedRun<'_>) -> JobResult {
        let charts = std::mem::take(&mut run.charts);
        let run = &run;
        let FinishedRun { state, clock, metrics, .. } = run;

        // Findings and stages count each request at the time at which it was due, not at its end.
        let by_due =
            SeriesPoint::all(self.statistics.series(), |point| metrics.with_overdue(point.due()));

        let is_coarse = self.statistics.has_coarse_series();
        let mut result = JobResult {
            format: RESULT_FORMAT.version,
            written_by: Some(RELEASE.to_owned()),
            workflow_starts_ms: run.workflow_starts.iter().map(|start| start.map(millis)).collect(),
            idle: IdleView::all(&clock.test),
            summary: self.summary(run),
            client: Some(state.key.client.clone()),
            plan: self.plan_of_result(state),
            started: state.started,
            series: SeriesPoint::all(self.statistics.series(), |point| {
                metrics.with_overdue(point.stats.clone())
            }),
            // A script's summary adds up the series, unless it finds exact values here.
            script_totals: if is_coarse && self.plan.policies.records_own_metrics {
                metrics.totals.series.clone()
            } else {
                Vec::new()
            },
            exchanges: self.statistics.exchanges().to_vec(),
            events: self.events.iter().cloned().collect(),
            charts,
            // `add_analysis` fills this in below, from the metrics scraped from the target.
            target_metrics: None,
            screenshots: self.statistics.screenshots.complete().cloned().collect(),
            saved_rows: self.statistics.saved_rows.batches().to_vec(),
            // Only a capacity search has trials.
            failing_trial: None,
        };

        let (plan, sent, by_end) = (&self.plan, &metrics.sent, &result.series);
        result.summary.stages =
            StageView::all(StageInput { plan, clock, sent, by_end, by_due: &by_due });

        // Shared iterations that no worker has started count as dropped. No window has them, but
        // the series must add up to the totals.
        if let Some(last) = result.series.last_mut() {
            last.stats.merge(&metrics.dropped);
        }
        // The k6 runtime records a `vus` metric itself. Otherwise, it is derived from the series.
        if !result.plan.policies.records_own_metrics {
            result.count_vus();
        }

        result.add_errors(self.statistics.errors.table());

        // The analysis reads the load from the plan.
        let stored_plan = std::mem::replace(&mut result.plan, run.analyzed_plan.clone());
        result.add_analysis(&by_due, &self.statistics.slowest, &self.statistics.scraped);
        result.plan = stored_plan;
        if is_coarse && result.summary.after_warmup.is_some() {
            let (from, to) = clock.in_job(clock.after_warmup());
            let exact = metrics.with_overdue(self.statistics.series().between(from, to));
            result.refine_after_warmup(&by_due, &exact);
        }

        let window = self.statistics.series().window();
        result.add_errors_after_warmup(self.statistics.errors.table(), &by_due, window);
        self.add_workers(run, &mut result.summary);
        self.add_datacenters_after_warmup(run, &mut result.summary);
        result
    }

    /// The plan that a result stores. Reports must not describe a ramp that a director has replaced.
    fn plan_of_result(&self, state: &Job) -> Plan {
        let mut plan = self.plan.without_credentials(&self.secrets);

        // Without a command, the run is the same test as one that could not have received any.
        if state.direction.is_unused() && !plan.policies.needs_director {
            for workflow in &mut plan.workflows {
                workflow.is_directed = false;
            }
        }

        for (workflow, record) in plan.workflows.iter_mut().zip(&state.direction.records) {
            workflow.load = Load::ExternallyControlled {
                vus: workflow.load.vus_at(Duration::ZERO).unwrap_or(0),
                max_vus: record.peak_vus().max(workflow.load.vus_max()),
                duration: workflow.load.duration(),
            };
        }
        plan
    }

    /// Adds the statistics of each worker, and the warnings about those that differ.
    fn add_workers(&self, run: &FinishedRun<'_>, summary: &mut Summary) {
        let datacenters = run.state.datacenter_names();
        let workflows: Vec<&str> =
            self.plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
        let names = JobNames { datacenters: &datacenters, workflows: &workflows };
        let findings = self.statistics.workers.summarize(names, &run.metrics.totals);

        summary.workers = findings.rows;
        summary.worker_warnings = findings.warnings;
        summary.placement_warnings = self.placement_warnings(run.state);
        if let Some(after_warmup) = &mut summary.after_warmup {
            after_warmup.workers = findings.rows_after_warmup;
        }
    }

    fn add_datacenters_after_warmup(&self, run: &FinishedRun<'_>, summary: &mut Summary) {
        let Some(after_warmup) = &mut summary.after_warmup else { return };
        let reported = self.statistics.workers.datacenters_after_warmup(&run.metrics.totals);
        let Some(reported) = reported else { return };

        let parts: BTreeMap<PartIndex, Stats<Histogram>> = reported
            .iter()
            .map(|(part, stats)| (*part, to_dense(&run.metrics.with_overdue(stats.to_sparse()))))
            .collect();
        after_warmup.datacenters = self.datacenters(run.state, |part| parts.get(&part));
    }

    /// Status and metrics of each datacenter that the test asked for.
    pub(super) fn datacenters<'f>(
        &self,
        state: &Job,
        stats_of: impl Fn(PartIndex) -> Option<&'f Stats<Histogram>>,
    ) -> Vec<DatacenterFigures> {
        let stats = |part: PartIndex| {
            let index = usize::from(part.0);
            let ((target, end), progress) = (state.parts.get(index)?, self.parts.get(index)?);
            let name = target.datacenter.as_str();
            let mut metrics = stats_of(part).map(Cow::Borrowed);
            let cleanups = state
                .cleanup_parts()
                .filter(|other| *other != part && state.listed_under(*other) == part);
            for cleanup in cleanups.filter_map(&stats_of) {
                metrics.get_or_insert_default().to_mut().merge(&cleanup.to_sparse());
            }

            let stats = DatacenterFigures::running(
                name,
                (progress.peak_workers, progress.peak_cores),
                metrics.as_deref(),
            );
            Some(match end {
                Some(end) => stats.ended(&end.status, end.is_missing),
                None => stats,
            })
        };

        let left_out = state.left_out.iter().map(|LeftOut { datacenter, why }| {
            DatacenterFigures::left_out(datacenter.as_str(), why.clone())
        });
        let cleanups = state.cleanup_parts().filter(|part| state.listed_under(*part) == *part);
        state.current_parts().chain(cleanups).filter_map(stats).chain(left_out).collect()
    }
}

/// Names the first datacenter that was given up and not replaced, with the reason.
fn describe_lost_datacenter(job: &Job) -> Option<String> {
    job.latest_parts().find_map(|part| {
        let loss = job.part_end(part)?.loss?;
        Some(format!("{} was given up: it {}", job.target(part)?.datacenter, loss.words()))
    })
}

fn to_dense(sparse: &Stats<SparseHistogram>) -> Stats<Histogram> {
    let mut dense = Stats::default();
    dense.merge(sparse);
    dense
}
