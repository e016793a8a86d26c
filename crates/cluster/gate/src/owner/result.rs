//! The result of a job: at its end, or so far, for a client that may lose the gate.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_metrics::{Figures, Histogram};
use hyperscale_model::{EndStatus, JobId, NodeId, PartIndex, RELEASE, Verdict};
use hyperscale_plan::{IdleCause, Secrets, TimeBase};
use hyperscale_results::{
    DatacenterFigures, IdleView, JobResult, Limited, RESULT_FORMAT, SeriesPoint, Summary,
    SummaryInput, job_time, max_missing, verdict,
};
use hyperscale_wire::RowsUsed;

use crate::Gate;
use crate::owner::clock::length_of;
use crate::owner::thresholds::is_interrupted;
use crate::owner::{OwnedJob, PartProgress, millis};
use crate::replicas::Replication;
use crate::reply::{Reply, RequestId};
use crate::state::{Job, LeftOut, PartEnd};

/// How a job ends whose parts all have an end.
#[derive(Clone, Copy)]
pub(super) struct Closing<'a> {
    pub(super) job: JobId,
    pub(super) status: &'a EndStatus,
    /// The job time at which its load ends.
    pub(super) length: Duration,
    /// Set if metrics of some part have not arrived.
    pub(super) is_incomplete: bool,
}

impl Gate {
    /// Responds with the result that a running job would have if this gate were lost now.
    pub(crate) fn interim_result(&mut self, id: RequestId, job: JobId) {
        let Some((owned, state)) = self.owned_jobs.get(&job).zip(self.state.jobs.get(&job)) else {
            let message = "the job has not finished yet, and another gate has its metrics";
            return self.reply_error(id, RequestErrorKind::NotEnded, message);
        };
        let (mut state, status) = (state.clone(), EndStatus::Completed);
        for (index, (_, end)) in state.parts.iter_mut().enumerate() {
            let report = owned.report(index);
            end.get_or_insert_with(|| PartEnd {
                status: status.clone(),
                is_missing: false,
                loss: None,
                was_returned: false,
                gaps: report.map(|it| it.gaps.clone()).unwrap_or_default(),
                rows: report.map(|it| it.rows.clone()).unwrap_or_default(),
                late_requests: 0,
                attempts: Vec::new(),
            });
        }
        let length = owned.statistics.series().newest();
        let reason =
            format!("the gate was lost, and the figures end at {}", job_time(millis(length)));
        let mut copy = owned.interim(reason.clone());
        copy.add_job_event(length, "ended", reason);
        let closing = Closing { job, status: &status, length, is_incomplete: true };
        let (result, _) = copy.result(&state, closing, &|worker| self.datacenters.name_of(worker));
        self.reply(id, Reply::Results(Arc::new(result)));
    }
}

impl OwnedJob {
    /// A copy of all that a result needs, for a job that is cut short for this reason.
    fn interim(&self, reason: String) -> Self {
        let part = |it: &PartProgress| PartProgress {
            report: it.report.clone(),
            most: it.most,
            ..PartProgress::default()
        };
        Self {
            plan: Arc::clone(&self.plan),
            lost: None,
            secrets: Secrets::default(),
            statistics: self.statistics.clone(),
            rates: Default::default(),
            changes: Vec::new(),
            replication: Replication::new(true),
            parts: self.parts.iter().map(part).collect(),
            failing_since: self.failing_since.clone(),
            thresholds: self.thresholds.clone(),
            events: self.events.clone(),
            watchers: Vec::new(),
            exporting: Default::default(),
            cut_short: Some(reason),
            ending: None,
            ..*self
        }
    }

    /// Judges the job. Also returns whether its result is partial.
    pub(super) fn result(
        &mut self,
        state: &Job,
        Closing { job, status, length, is_incomplete }: Closing<'_>,
        name_of: &impl Fn(NodeId) -> String,
    ) -> (JobResult, bool) {
        let ends = || state.parts.iter().filter_map(|(_, end)| end.as_ref());
        let accounts = self.account(state, name_of);
        let is_shorter = self.drop_last_waits(state, &accounts);
        let length = self.load_time().filter(|_| is_shorter).unwrap_or(length);
        self.drop_stop_listeners();
        let (account, gaps) = (&accounts.views, &accounts.gaps);
        let is_partial = is_incomplete
            || !state.left_out.is_empty()
            || !gaps.is_empty()
            || self.has_lost_metrics(state)
            || ends().any(|end| end.is_missing);
        let names: Vec<String> =
            state.parts.iter().map(|(target, _)| target.datacenter.to_string()).collect();
        let started = state.started;
        let late_requests = ends().map(|end| end.late_requests).sum();
        let rows: Vec<RowsUsed> = ends().flat_map(|end| end.rows.clone()).collect();
        let (clock, apart) = (self.clock(length), self.apart(&names));
        let evidence = self.gather(state, &accounts, &clock);
        self.judge(state, &names, length, Some((status, &evidence)));
        let unjudged = self.unjudged_failures(&names, &clock, &evidence);
        let load = length_of(clock.running.iter().flatten().copied());
        let load = load.filter(|_| self.plan.policies().time_base != TimeBase::WholeTest);
        if self.cut_short.is_some() {
            for threshold in &mut self.thresholds {
                (threshold.passed, threshold.not_judged) =
                    (false, Some("the gate was lost".to_owned()));
            }
        } else if *status == EndStatus::Completed {
            self.add_load_failures(&evidence.totals, &unjudged);
        }
        let doubt = apart.as_ref().filter(|_| self.plan.run.best_effort.is_none());
        let (verdict, inconclusive) =
            match started.filter(|_| clock.has_begun() || !is_interrupted(status)) {
                _ if self.cut_short.is_some() => (Verdict::Inconclusive, self.cut_short.clone()),
                Some(_) => verdict(&self.thresholds, account, doubt, max_missing(&self.plan)),
                None => (Verdict::NotJudged, None),
            };
        let dense = |figures| {
            let mut dense = Figures::<Histogram>::default();
            dense.merge(figures);
            dense
        };
        let parts: Vec<_> = evidence.parts.iter().map(dense).collect();
        let datacenters = self.datacenters(state, |part| parts.get(usize::from(part.0)));
        let input = SummaryInput {
            job,
            plan: &self.plan,
            status,
            verdict,
            inconclusive: inconclusive.as_deref(),
            account,
            thresholds: &self.thresholds,
            gaps,
            rows: &rows,
            late_requests,
            is_incomplete: is_partial,
            duration: load.unwrap_or(clock.now),
            running: &clock.running,
            figures: &dense(&evidence.totals),
            datacenters: &datacenters,
            busiest_core: self.statistics.busiest_core(),
            limited: Limited::of(
                self.statistics.series().iter().map(|(_, length, point)| (length, point)),
            ),
        };
        let workflow_starts_ms = (0..self.plan.workflows.len())
            .map(|index| {
                let reports = self.parts.iter().filter_map(|part| part.report.as_ref());
                let started = reports.filter_map(|report| report.workflows.get(index)?.started);
                started.min().map(millis)
            })
            .collect();
        let mut result = JobResult {
            format: RESULT_FORMAT.version,
            written_by: Some(RELEASE.to_owned()),
            workflow_starts_ms,
            idle: IdleView::all(&clock.test),
            summary: Summary {
                waited_ms: millis(clock.idle_time(IdleCause::Waiting)),
                paused_ms: millis(clock.idle_time(IdleCause::Paused)),
                unjudged_failures: unjudged
                    .are_many(&self.plan, &evidence.totals)
                    .then(|| unjudged.count()),
                apart: apart.map(|apart| apart.to_string()),
                ..Summary::build(input)
            },
            client: Some(state.key.client.clone()),
            plan: self.plan.without_credentials(),
            started,
            series: SeriesPoint::all(self.statistics.series(), |it| {
                evidence.missing_workflow_results(it.figures.clone())
            }),
            exchanges: self.statistics.exchanges().to_vec(),
            events: self.events.iter().cloned().collect(),
            charts: self.all_charts(state),
            target_metrics: None,
            screenshots: self.statistics.screenshots.whole().cloned().collect(),
            failing_trial: None,
        };
        let warnings = &mut result.summary.script_warnings;
        let is_news = |warning: &&str| !warnings.iter().any(|known| known == warning);
        let over_limit = self.statistics.screenshots.warning().filter(is_news);
        warnings.extend(over_limit.map(str::to_owned));
        result.series.last_mut().into_iter().for_each(|it| it.figures.merge(&evidence.dropped));
        let given_up = state.latest_parts().find_map(|part| {
            let (target, end) = state.parts.get(usize::from(part.0))?;
            Some(format!("{} was given up: it {}", target.datacenter, end.as_ref()?.loss?.words()))
        });
        if *status == EndStatus::TimedOut && !state.is_over_limit && given_up.is_some() {
            result.summary.cause = given_up;
        }
        if !result.plan.policies().records_own_metrics {
            result.count_vus();
        }
        let by_due = SeriesPoint::all(self.statistics.series(), |it| {
            evidence.missing_workflow_results(it.due())
        });
        result.explain(&by_due, &self.statistics.slowest, &self.statistics.scraped);
        (result, is_partial)
    }

    /// Status and metrics of each datacenter that the test asked for.
    pub(super) fn datacenters<'f>(
        &self,
        state: &Job,
        counted: impl Fn(PartIndex) -> Option<&'f Figures<Histogram>>,
    ) -> Vec<DatacenterFigures> {
        let figures = |part: PartIndex| {
            let index = usize::from(part.0);
            let ((target, end), known) = (state.parts.get(index)?, self.parts.get(index)?);
            let name = target.datacenter.as_str();
            let figures = DatacenterFigures::running(name, known.most, counted(part));
            Some(match end {
                Some(end) => figures.ended(&end.status, end.is_missing),
                None => figures,
            })
        };
        let left_out = state.left_out.iter().map(|LeftOut { datacenter, why }| {
            DatacenterFigures::left_out(datacenter.as_str(), why.clone())
        });
        state.current_parts().filter_map(figures).chain(left_out).collect()
    }

    /// From the job's start to the end of its last workflow, as the datacenters report it.
    pub(super) fn load_time(&self) -> Option<Duration> {
        (self.parts.iter().filter_map(|part| part.report.as_ref()))
            .flat_map(|report| &report.workflows)
            .filter_map(|workflow| workflow.ended)
            .max()
    }
}
