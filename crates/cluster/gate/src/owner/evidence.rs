//! Input for the final threshold evaluation: the metrics, and the periods in which load was
//! missing.
//!
//! The account of load says how much is missing. This module adds *when* it was due, so that a
//! threshold can check the load of its own period. It also bounds the requests that lost workers
//! may have sent without reporting them.
//!
//! A *part* is one datacenter's share of a job. An *attempt* is one run of a piece of that load (a
//! *shard*) on a worker, and a *gap* is a period in which a shard had no running attempt. A worker
//! may only send load while it has a *lease* from its leader. A *shortfall* is an amount of missing
//! load or of unreported requests, with its period and cause. Unlike *job time*, *test time*
//! excludes waits and pauses.

use std::time::Duration;

use hyperscale_metrics::{
    Account, BRIEF_WAITS_COUNT_FROM, MetricKind, OverdueClassifier, Recorder, SeriesKey, Shortfall,
    SparseHistogram, Stats, vu_micros,
};
use hyperscale_model::{AttemptId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind, Slice};
use hyperscale_results::{DatacenterLoad, DirectedLoad, SentLoad, StallEvidence, VuStalls};
use hyperscale_wire::{Gap, InheritedProgress};

use crate::owner::OwnedJob;
use crate::owner::account::{Accounts, LoadAccount, left_out};
use crate::owner::clock::{Clock, SKEW_MIN};
use crate::state::Job;

/// The metrics of a job whose parts have all ended.
pub(super) struct FinalMetrics {
    /// Decides which interrupted requests were old enough for their ages to count as timings.
    pub(super) overdue: OverdueClassifier,
    /// Metrics of each part, including overdue requests.
    pub(super) parts: Vec<Stats<SparseHistogram>>,
    /// Their sum.
    pub(super) totals: Stats<SparseHistogram>,
    pub(super) sent: Vec<DatacenterLoad>,
    /// The counters of shared iterations that were never drawn, which no window has.
    pub(super) dropped: Stats<SparseHistogram>,
}

impl FinalMetrics {
    /// Adds the ages of overdue requests to the timings in `stats`.
    pub(super) fn with_overdue(&self, mut stats: Stats<SparseHistogram>) -> Stats<SparseHistogram> {
        self.overdue.classify(&mut stats);
        stats
    }
}

/// One workflow in one datacenter.
struct WorkflowRun<'a> {
    part: PartIndex,
    workflow: WorkflowIndex,
    /// The datacenter's share of the load.
    slice: &'a Slice,
    load: &'a LoadAccount,
    /// Converts amounts of load to requests.
    requests_per_unit: f64,
    /// The progress at which another datacenter took over, if one did.
    handed_over: Option<&'a InheritedProgress>,
    directed: Option<DirectedLoad>,
}

impl OwnedJob {
    pub(super) fn final_metrics(
        &self,
        job: &Job,
        accounts: &Accounts,
        clock: &Clock,
    ) -> FinalMetrics {
        let merged = self.statistics.merged().to_sparse();
        let mut metrics = FinalMetrics {
            overdue: OverdueClassifier::of(
                &merged,
                clock.now,
                &self.plan.thresholds,
                self.plan.names(),
            ),
            parts: Vec::new(),
            totals: Stats::default(),
            sent: self.load_of_parts(job, accounts, &merged, clock),
            dropped: Stats::default(),
        };
        metrics.sent.extend(self.load_of_left_out(job, clock));

        for part in (0..).map(PartIndex).take(job.parts.len()) {
            let reported = self.statistics.of_part(part).map(Stats::to_sparse).unwrap_or_default();
            let mut stats = metrics.with_overdue(reported);

            let loads = accounts
                .parts
                .iter()
                .filter(|(index, _)| *index == part)
                .flat_map(|(_, loads)| loads);
            for load in loads {
                if let Some(iterations) = &load.dropped
                    && iterations.count > 0
                {
                    let dropped = counter_stats(&iterations.counters, iterations.count);
                    stats.merge(&dropped);
                    metrics.dropped.merge(&dropped);
                }
            }

            metrics.totals.merge(&stats);
            metrics.parts.push(stats);
        }
        metrics
    }

    /// The sent and missing load of each datacenter that had a part.
    fn load_of_parts(
        &self,
        job: &Job,
        accounts: &Accounts,
        totals: &Stats<SparseHistogram>,
        clock: &Clock,
    ) -> Vec<DatacenterLoad> {
        let mut datacenters = Vec::new();
        for (part, loads) in &accounts.parts {
            let Some(target) = job.target(*part) else { continue };

            let mut workflows = Vec::new();
            for (load, workflow) in loads.iter().zip((0..).map(WorkflowIndex)) {
                let handed_over = job
                    .successor(*part)
                    .and_then(|(_, inherited)| inherited.get(usize::from(workflow.0)));
                let run = WorkflowRun {
                    part: *part,
                    workflow,
                    slice: &target.slice,
                    load,
                    requests_per_unit: self.requests_per_unit(accounts, totals, workflow),
                    handed_over,
                    directed: self.directed_load(job, *part, workflow),
                };
                let mut sent = self.sent_load(&run, clock);
                if target.cleanup.is_some() {
                    sent.stalls = None; // Its slice stands for no VUs.
                }
                workflows.push(sent);
            }

            datacenters.push(DatacenterLoad {
                datacenter: target.datacenter.to_string(),
                is_lost: job.is_given_up(*part),
                is_left_out: false,
                is_cleanup: target.cleanup.is_some(),
                workflows,
            });
        }
        datacenters
    }

    /// The load of the datacenters that could not run the job. Each missing copy of the whole load
    /// is booked under one of them.
    fn load_of_left_out(&self, job: &Job, clock: &Clock) -> Vec<DatacenterLoad> {
        // Load is only missing if each datacenter was to run the whole load. A split load went to
        // the other datacenters, and `copies` is then 0.
        let (copies, cause) = left_out(&self.plan, job);

        let mut datacenters = Vec::new();
        for (absent, number) in job.left_out.iter().zip(0..) {
            let mut workflows = Vec::new();
            for (workflow, running) in self.plan.workflows.iter().zip(&clock.running) {
                let amount =
                    if number < copies { workflow.load.total_due(&Slice::whole()) } else { 0 };
                let (from, to) = running.unwrap_or_default();
                workflows.push(SentLoad {
                    account: Account::unsent(amount, cause),
                    running: (from, to),
                    shortfalls: vec![Shortfall { from, to, cause, amount }],
                    ..SentLoad::default()
                });
            }
            datacenters.push(DatacenterLoad {
                datacenter: absent.datacenter.to_string(),
                is_lost: false,
                is_left_out: true,
                is_cleanup: false,
                workflows,
            });
        }
        datacenters
    }

    /// Requests of a workflow per unit of load that was sent.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn requests_per_unit(
        &self,
        accounts: &Accounts,
        totals: &Stats<SparseHistogram>,
        workflow: WorkflowIndex,
    ) -> f64 {
        let loads =
            accounts.parts.iter().filter_map(|(_, loads)| loads.get(usize::from(workflow.0)));
        let sent: u64 = loads.map(|load| load.account.done + load.account.cut).sum();
        let steps = totals.steps.iter().filter(|(index, _)| {
            self.plan.steps.get(index.get()).is_some_and(|step| step.workflow == workflow)
        });
        steps.map(|(_, step)| step.outcomes.total()).sum::<u64>() as f64 / sent.max(1) as f64
    }

    /// Assigns a period of test time to all missing load of a run.
    fn sent_load(&self, run: &WorkflowRun<'_>, clock: &Clock) -> SentLoad {
        let running =
            clock.running.get(usize::from(run.workflow.0)).copied().flatten().unwrap_or_default();
        let (first_start, _) = running;

        let mut sent = SentLoad {
            account: run.load.account.clone(),
            running,
            late: self.start_delay(run.workflow, clock),
            behind: self.lag_behind(first_start, run, clock).unwrap_or_default(),
            shortfalls: self.timed_shortfalls(run, clock),
            unreported: self.unreported_in_gaps(run, clock),
            stalls: self.vu_stalls(run, clock),
            directed: run.directed.clone(),
        };
        self.add_untimed_shortfalls(&mut sent, run, clock);

        // Only the whole course of the run shows these two causes, so no worker reports them.
        self.add_stalls(&mut sent, run, clock);
        if let Some(load) = self.timed_load(run.workflow) {
            sent.require_rows_until_peak(load);
        }
        sent
    }

    fn add_stalls(&self, sent: &mut SentLoad, run: &WorkflowRun<'_>, clock: &Clock) {
        let Some(waits) = self.statistics.long_waits.get(&(run.part, run.workflow)) else { return };
        let Some(stats) = self.statistics.of_part(run.part) else { return };

        let evidence = StallEvidence {
            plan: &self.plan,
            workflow: run.workflow,
            waits,
            stats: &stats.to_sparse(),
            job_end: clock.test.job_time(clock.now, self.statistics.series().window()),
            test_time: &|job_time| clock.test.test_time(job_time),
            warmup_end: clock.warmup.map_or(Duration::ZERO, |(_, end)| end),
        };
        evidence.add_stalls_to(sent);
    }

    /// A workflow's load, if it ends after a duration and not after a number of iterations.
    fn timed_load(&self, workflow: WorkflowIndex) -> Option<&Load> {
        let load = &self.plan.workflow(workflow)?.load;
        (load.kind() != LoadKind::Iterations).then_some(load)
    }

    /// The missing load whose time is known, because an attempt has reported it or it lies in a
    /// gap.
    fn timed_shortfalls(&self, run: &WorkflowRun<'_>, clock: &Clock) -> Vec<Shortfall> {
        let mut shortfalls: Vec<_> = self.statistics.shortfalls(run.part, run.workflow).collect();
        if let Some(correction) = run.load.correction {
            correction.apply(&mut shortfalls);
        }
        for (gap, amount) in &run.load.gaps {
            shortfalls.push(Shortfall {
                from: gap.from,
                to: gap.to,
                cause: gap.cause,
                amount: *amount,
            });
        }
        shortfalls.into_iter().map(|shortfall| in_test_time(shortfall, clock)).collect()
    }

    /// The requests that the lost attempts of a run may have sent without reporting them.
    fn unreported_in_gaps(&self, run: &WorkflowRun<'_>, clock: &Clock) -> Vec<Shortfall> {
        let is_timed = self.timed_load(run.workflow).is_some();
        let report = self.report(usize::from(run.part.0));
        let lease = if is_timed { report.and_then(|report| report.lease) } else { None };

        let mut unreported = Vec::new();
        for (gap, amount) in &run.load.gaps {
            // Attempt 0 stands for the time before a shard's first attempt.
            let has_run = gap.range.is_none_or(|stretch| stretch.attempt.0 > 0);
            if gap.cause.hides_requests() && has_run {
                let planned = requests(*amount, run.requests_per_unit);
                unreported.extend(self.unreported(gap, planned, lease, is_timed));
            }
        }
        unreported.into_iter().map(|shortfall| in_test_time(shortfall, clock)).collect()
    }

    /// Adds the missing load that has no time yet. It was due between the last reported window and
    /// the planned end of the run.
    fn add_untimed_shortfalls(&self, sent: &mut SentLoad, run: &WorkflowRun<'_>, clock: &Clock) {
        let (start, actual_end) = sent.running;
        let mut to =
            self.timed_load(run.workflow).map_or(actual_end, |load| start + load.duration());
        if let Some(directed) = &run.directed {
            to = start + directed.end;
        }
        if let Some(InheritedProgress::Running { at, .. }) = run.handed_over {
            to = to.min(start + *at);
        }

        let last_windows: Vec<_> = self
            .statistics
            .reported(run.part, run.workflow)
            .filter_map(|(attempt, _)| self.statistics.newest(attempt))
            .map(|(window, _)| window)
            .collect();
        let reported_until =
            last_windows.iter().map(|window| clock.test.test_time(window.until)).max();
        let from = reported_until.unwrap_or(start).min(to);

        for &(cause, total) in &run.load.account.missing {
            let timed = sent.shortfalls.iter().filter(|shortfall| shortfall.cause == cause);
            let amount = total.saturating_sub(timed.map(|shortfall| shortfall.amount).sum());
            sent.shortfalls.push(Shortfall { from, to, cause, amount });
            // `rest` is the cause of the load that no attempt or gap explains. A cause hides
            // requests if the load ended without a final report, so they may have been sent.
            if cause == run.load.rest && cause.hides_requests() {
                let amount = requests(amount, run.requests_per_unit);
                sent.unreported.push(Shortfall { from, to, cause, amount });
            }
        }

        // Without a final report, the outcomes of the requests that were in flight are unknown too.
        if run.load.rest.hides_requests() {
            for window in last_windows {
                let (in_flight, oldest) = window.open;
                sent.unreported.push(Shortfall {
                    from: from.saturating_sub(oldest),
                    to: from,
                    cause: run.load.rest,
                    amount: in_flight.into(),
                });
            }
        }
    }

    /// How much later than in the first datacenter a run started; `None` if the lag is normal, or
    /// if the test accepts it with `best_effort`.
    fn lag_behind(
        &self,
        first_start: Duration,
        run: &WorkflowRun<'_>,
        clock: &Clock,
    ) -> Option<Duration> {
        let report = self.report(usize::from(run.part.0))?;
        let started = report.workflows.get(usize::from(run.workflow.0))?.started?;
        let lag = clock.test.test_time(started).saturating_sub(first_start);
        (lag >= SKEW_MIN && self.plan.run.best_effort.is_none()).then_some(lag)
    }

    /// Delay of a workflow's start, including the delays of its dependencies.
    fn start_delay(&self, workflow: WorkflowIndex, clock: &Clock) -> Duration {
        let delay_of = |index: WorkflowIndex| {
            let (started, _) = clock.running.get(usize::from(index.0)).copied().flatten()?;
            Some(started.saturating_sub(clock.test.due(index)?)).filter(|by| *by >= SKEW_MIN)
        };
        let inherited = self.plan.dependencies_of(workflow).into_iter().filter_map(delay_of).max();
        delay_of(workflow).unwrap_or_default() + inherited.unwrap_or_default()
    }

    /// The periods in which VUs with a fixed number of iterations were stalled; `None` for other
    /// loads.
    fn vu_stalls(&self, run: &WorkflowRun<'_>, clock: &Clock) -> Option<VuStalls> {
        let load = &self.plan.workflow(run.workflow)?.load;
        if load.kind() != LoadKind::Iterations || matches!(load, Load::Once { .. }) {
            return None;
        }

        let reported = self
            .statistics
            .standstills(run.part, run.workflow)
            .map(|stall| in_test_time(stall, clock));
        let in_gaps = run.load.gaps.iter().filter_map(|(gap, _)| {
            let from = clock.test.test_time(gap.from);
            let to = clock.test.test_time(gap.to);
            let amount = vu_micros(gap.range?.vus?, to.saturating_sub(from));
            Some(Shortfall { from, to, cause: gap.cause, amount })
        });
        let mut times: Vec<Shortfall> = reported.chain(in_gaps).collect();

        let brief_waits: Vec<Shortfall> = self
            .statistics
            .brief_waits(run.part, run.workflow)
            .map(|wait| in_test_time(wait, clock))
            .collect();
        let vus = load.cores_max(run.slice);
        let stalled_vu_time: u64 = times.iter().chain(&brief_waits).map(|stall| stall.amount).sum();
        if stalled_vu_time >= vu_micros(vus, BRIEF_WAITS_COUNT_FROM) {
            times.extend(brief_waits);
        }

        Some(VuStalls { vus, times })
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
        // Leaders before 0.2.0 do not report the range, so the attempt is then unknown.
        let attempt =
            gap.range.map(|stretch| AttemptId { shard: gap.shard, number: stretch.attempt });
        let (newest, has_ended) =
            attempt.and_then(|id| self.statistics.newest(id)).unwrap_or_default();
        // An attempt whose last window has arrived has reported all of its requests.
        if has_ended {
            return Vec::new();
        }

        let length = gap.to.saturating_sub(gap.from);
        // Its lease may have been renewed until the end of the window that it did not report.
        let sending =
            lease.map_or(length, |lease| length.min(lease + self.statistics.series().window()));
        let share = if length.is_zero() { 1.0 } else { sending.div_duration_f64(length) };
        // A load with a duration can send more than the estimate in `planned`, whereas a number of
        // iterations limits the requests however long the gap lasts.
        let at_last_rate = if is_timed { newest.rate * sending.as_secs_f64() } else { 0.0 };
        let started = (planned as f64 * share).max(at_last_rate).ceil() as u64;

        // These are the number of requests in flight, and the age of the oldest one.
        let (open, oldest) = newest.open;
        let from = gap.from;
        let cause = gap.cause;
        vec![
            Shortfall { from: from.saturating_sub(oldest), to: from, cause, amount: open.into() },
            Shortfall { from, to: from + sending, cause, amount: started },
        ]
    }
}

/// Metrics in which each of these counters has the value `count`.
#[expect(clippy::cast_precision_loss, reason = "counts")]
fn counter_stats(counters: &[SeriesKey], count: u64) -> Stats<SparseHistogram> {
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
fn requests(amount: u64, requests_per_unit: f64) -> u64 {
    (amount as f64 * requests_per_unit).ceil() as u64
}

/// Converts the period of a shortfall from job time to test time.
fn in_test_time(shortfall: Shortfall, clock: &Clock) -> Shortfall {
    Shortfall {
        from: clock.test.test_time(shortfall.from),
        to: clock.test.test_time(shortfall.to),
        ..shortfall
    }
}
