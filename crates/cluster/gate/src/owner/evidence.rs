//! Input for the final threshold evaluation: metrics including overdue requests, and the periods in
//! which load was missing.

use std::time::Duration;

use hyperscale_metrics::{
    Account, Figures, MetricKind, Overdue, Recorder, SeriesKey, Shortfall, SparseHistogram,
    vu_micros,
};
use hyperscale_model::{AttemptId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind, Slice};
use hyperscale_results::{DatacenterLoad, SentLoad, VuStalls};
use hyperscale_wire::{Gap, Inherited};

use crate::owner::OwnedJob;
use crate::owner::account::{Accounts, LoadAccount, left_out};
use crate::owner::clock::{Clock, SKEW_MIN};
use crate::state::Job;

pub(super) struct FinalMetrics {
    pub(super) overdue: Overdue,
    /// Metrics of each part, including overdue requests.
    pub(super) parts: Vec<Figures<SparseHistogram>>,
    /// Their sum.
    pub(super) totals: Figures<SparseHistogram>,
    pub(super) sent: Vec<DatacenterLoad>,
    /// The counters of shared iterations that were never drawn, which no window has.
    pub(super) dropped: Figures<SparseHistogram>,
}

impl FinalMetrics {
    /// Adds the ages of overdue requests to the timings in `figures`.
    pub(super) fn missing_workflow_results(
        &self,
        mut figures: Figures<SparseHistogram>,
    ) -> Figures<SparseHistogram> {
        self.overdue.settle(&mut figures);
        figures
    }
}

impl OwnedJob {
    pub(super) fn gather(&self, job: &Job, accounts: &Accounts, clock: &Clock) -> FinalMetrics {
        let (plan, merged) = (&self.plan, self.statistics.merged().to_sparse());
        let overdue = Overdue::of(&merged, clock.now, &plan.thresholds, plan.names());
        let mut all = FinalMetrics {
            overdue,
            parts: Vec::new(),
            totals: Figures::default(),
            sent: Vec::new(),
            dropped: Figures::default(),
        };
        for part in (0..).map(PartIndex).take(job.parts.len()) {
            let mut figures = all.missing_workflow_results(
                self.statistics.of_part(part).map(Figures::to_sparse).unwrap_or_default(),
            );
            let own = accounts.parts.iter().filter(|(of, _)| *of == part).flat_map(|(_, all)| all);
            for (count, counters) in own.filter_map(|it| it.dropped.as_ref()).filter(|it| it.0 > 0)
            {
                let dropped = counted(counters, *count);
                figures.merge(&dropped);
                all.dropped.merge(&dropped);
            }
            all.totals.merge(&figures);
            all.parts.push(figures);
        }
        for (part, own) in &accounts.parts {
            let Some((target, end)) = job.parts.get(usize::from(part.0)) else { continue };
            let workflows = own.iter().zip((0..).map(WorkflowIndex)).map(|(own, workflow)| {
                let density = self.density(accounts, &merged, workflow);
                let standstills = self.standstills((*part, workflow), &target.slice, own, clock);
                let inherited =
                    job.successor(*part).and_then(|(_, all)| all.get(usize::from(workflow.0)));
                let sent = self.sent_load((*part, workflow), own, density, (clock, inherited));
                SentLoad { standstills, ..sent }
            });
            all.sent.push(DatacenterLoad {
                datacenter: target.datacenter.to_string(),
                is_lost: end.as_ref().is_some_and(|end| end.is_missing),
                is_left_out: false,
                workflows: workflows.collect(),
            });
        }
        let (copies, cause) = left_out(plan, job);
        for (one, number) in job.left_out.iter().zip(0..) {
            let workflows = plan.workflows.iter().zip(&clock.running).map(|(workflow, running)| {
                let amount = workflow.load.due_in_all(&Slice::whole()) * u64::from(number < copies);
                let running = running.unwrap_or_default();
                let shortfalls = vec![Shortfall { from: running.0, to: running.1, cause, amount }];
                SentLoad {
                    account: Account::unsent(amount, cause),
                    running,
                    shortfalls,
                    ..SentLoad::default()
                }
            });
            let (datacenter, workflows) = (one.datacenter.to_string(), workflows.collect());
            all.sent.push(DatacenterLoad {
                datacenter,
                is_lost: false,
                is_left_out: true,
                workflows,
            });
        }
        all
    }

    /// Requests of a workflow per unit of load that was sent.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn density(
        &self,
        accounts: &Accounts,
        totals: &Figures<SparseHistogram>,
        workflow: WorkflowIndex,
    ) -> f64 {
        let own = accounts.parts.iter().filter_map(|(_, all)| all.get(usize::from(workflow.0)));
        let sent: u64 = own.map(|it| it.account.done + it.account.cut).sum();
        let steps = totals.steps.iter().filter(|(index, _)| {
            self.plan.steps.get(index.get()).is_some_and(|step| step.workflow == workflow)
        });
        steps.map(|(_, step)| step.outcomes.total()).sum::<u64>() as f64 / sent.max(1) as f64
    }

    fn sent_load(
        &self,
        (part, workflow): (PartIndex, WorkflowIndex),
        LoadAccount { account, gaps, rest, correction, .. }: &LoadAccount,
        density: f64,
        (clock, passed_on): (&Clock, Option<&Inherited>),
    ) -> SentLoad {
        let (index, report) = (usize::from(workflow.0), self.report(usize::from(part.0)));
        let running = clock.running.get(index).copied().flatten().unwrap_or_default();
        let load = self.plan.workflow(workflow).map(|it| &it.load);
        let is_timed = load.is_some_and(|load| load.kind() != LoadKind::Iterations);
        let end = load.filter(|_| is_timed).map_or(running.1, |load| running.0 + load.duration());
        let end = match passed_on {
            Some(Inherited::Running { at, .. }) => end.min(running.0 + *at),
            Some(Inherited::Waiting | Inherited::Ended { .. }) | None => end,
        };
        let in_test = |it: Shortfall| Shortfall {
            from: clock.test.at(it.from),
            to: clock.test.at(it.to),
            ..it
        };

        let of_gaps = gaps.iter().map(|(gap, amount)| Shortfall {
            from: gap.from,
            to: gap.to,
            cause: gap.cause,
            amount: *amount,
        });
        let mut reported: Vec<_> = self.statistics.shortfalls(part, workflow).collect();
        correction.iter().for_each(|it| it.apply(&mut reported));
        let mut shortfalls: Vec<_> = reported.into_iter().chain(of_gaps).map(in_test).collect();
        let lease = report.and_then(|it| it.lease).filter(|_| is_timed);
        // Attempt 0 stands for the time before a shard's first one.
        let has_run = |gap: &Gap| gap.stretch.is_none_or(|it| it.attempt.0 > 0);
        let silent = gaps.iter().filter(|(gap, _)| gap.cause.hides_requests() && has_run(gap));
        let silent = silent.flat_map(|(gap, amount)| {
            self.unreported(gap, requests(*amount, density), lease, is_timed)
        });
        let mut unreported: Vec<_> = silent.map(in_test).collect();

        // Missing load without a known time was due after the last report.
        let heard = self
            .statistics
            .reported(part, workflow)
            .filter_map(|(id, _)| self.statistics.newest(id));
        let heard: Vec<_> = heard.collect();
        let from = heard.iter().map(|(newest, _)| clock.test.at(newest.until)).max();
        let from = from.unwrap_or(running.0).min(end);
        for &(cause, all) in &account.missing {
            let placed: u64 =
                shortfalls.iter().filter(|it| it.cause == cause).map(|it| it.amount).sum();
            let amount = all.saturating_sub(placed);
            shortfalls.push(Shortfall { from, to: end, cause, amount });
            if cause == *rest && cause.hides_requests() {
                unreported.push(Shortfall {
                    from,
                    to: end,
                    cause,
                    amount: requests(amount, density),
                });
            }
        }
        if rest.hides_requests() {
            let open = heard.iter().map(|(newest, _)| newest.open);
            unreported.extend(open.map(|(count, oldest)| Shortfall {
                from: from.saturating_sub(oldest),
                to: from,
                cause: *rest,
                amount: count.into(),
            }));
        }

        let started = report.and_then(|it| it.workflows.get(index)?.started);
        let behind = started.map(|at| clock.test.at(at).saturating_sub(running.0));
        let behind = behind.filter(|by| *by >= SKEW_MIN && self.plan.run.best_effort.is_none());
        SentLoad {
            account: account.clone(),
            running,
            late: self.late(workflow, clock),
            behind: behind.unwrap_or_default(),
            shortfalls,
            unreported,
            standstills: None,
        }
    }

    /// Delay of a workflow's start, including the delays of its dependencies.
    fn late(&self, workflow: WorkflowIndex, clock: &Clock) -> Duration {
        let own = |index: WorkflowIndex| {
            let (started, _) = (*clock.running.get(usize::from(index.0))?)?;
            Some(started.saturating_sub(clock.test.due(index)?)).filter(|by| *by >= SKEW_MIN)
        };
        let before = self.plan.before(workflow).into_iter().filter_map(own).max();
        own(workflow).unwrap_or_default() + before.unwrap_or_default()
    }

    /// The periods in which VUs with a fixed number of iterations were stalled; `None` for other
    /// loads.
    fn standstills(
        &self,
        (part, workflow): (PartIndex, WorkflowIndex),
        slice: &Slice,
        LoadAccount { gaps, .. }: &LoadAccount,
        clock: &Clock,
    ) -> Option<VuStalls> {
        let load = &self.plan.workflow(workflow)?.load;
        if load.kind() != LoadKind::Iterations || matches!(load, Load::Once { .. }) {
            return None;
        }
        let in_test = |from, to| (clock.test.at(from), clock.test.at(to));
        let of_gaps = gaps.iter().filter_map(|(gap, _)| {
            let (from, to) = in_test(gap.from, gap.to);
            let amount = vu_micros(gap.stretch?.vus?, to.saturating_sub(from));
            Some(Shortfall { from, to, cause: gap.cause, amount })
        });
        let reported = self.statistics.standstills(part, workflow).map(|it| {
            let (from, to) = in_test(it.from, it.to);
            Shortfall { from, to, ..it }
        });
        Some(VuStalls { vus: load.cores_max(slice), times: reported.chain(of_gaps).collect() })
    }

    /// Upper bound of the requests that an attempt sent without reporting them: those in flight in
    /// its last window, and those that it can have started until its lease ended. `planned` is the
    /// number of requests due in the gap.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "counts"
    )]
    fn unreported(
        &self,
        gap: &Gap,
        planned: u64,
        lease: Option<Duration>,
        is_timed: bool,
    ) -> Vec<Shortfall> {
        let attempt = gap.stretch.map(|it| AttemptId { shard: gap.shard, number: it.attempt });
        let (newest, has_ended) =
            attempt.and_then(|id| self.statistics.newest(id)).unwrap_or_default();
        if has_ended {
            return Vec::new();
        }
        let length = gap.to.saturating_sub(gap.from);
        // Its lease may have been renewed until the end of the window that it did not report.
        let sending =
            lease.map_or(length, |lease| length.min(lease + self.statistics.series().window()));
        let share = if length.is_zero() { 1.0 } else { sending.div_duration_f64(length) };
        let at_its_rate = if is_timed { newest.rate * sending.as_secs_f64() } else { 0.0 };
        let started = (planned as f64 * share).max(at_its_rate).ceil() as u64;
        let (open, oldest) = newest.open;
        let (from, cause) = (gap.from, gap.cause);
        vec![
            Shortfall { from: from.saturating_sub(oldest), to: from, cause, amount: open.into() },
            Shortfall { from, to: from + sending, cause, amount: started },
        ]
    }
}

/// Metrics in which each of these counters has the value `count`.
#[expect(clippy::cast_precision_loss, reason = "counts")]
fn counted(counters: &[SeriesKey], count: u64) -> Figures<SparseHistogram> {
    let mut recorder = Recorder::new(0, 0);
    for key in counters {
        let series = recorder.series(key.clone(), MetricKind::Counter);
        recorder.record(series, Duration::ZERO, count as f64);
    }
    recorder.take()
}

/// Converts an amount of load to requests, rounding up.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "counts"
)]
fn requests(amount: u64, density: f64) -> u64 {
    (amount as f64 * density).ceil() as u64
}
