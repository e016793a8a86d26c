//! Assigns a period of test time to all missing load, so that a threshold can check the load of its
//! own period. It also bounds the requests that lost workers may have sent without reporting them.

use std::time::Duration;

use hyperscale_metrics::{Account, BRIEF_WAITS_COUNT_FROM, LongWaits, Shortfall, vu_micros};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, LoadKind, PlannedLoad, Slice};
use hyperscale_record::{PartRecord, PartRole};

use super::account::{Accounts, RunAccount, left_out_copies};
use super::clock::Clock;
use super::facts::{Facts, periods_of};
use super::interruptions::Interruption;
use super::planned;
use super::runs::Runs;
use super::skew::SKEW_MIN;
use crate::verdict::evidence::DatacenterLoad;
use crate::verdict::load::{SentLoad, VuStalls};
use crate::waits::{RunWaits, WaitEvidence};

/// One workflow in one datacenter.
struct RunEvidence<'a> {
    facts: &'a Facts<'a>,
    clock: &'a Clock,
    part: &'a PartRecord<'a>,
    run: &'a RunAccount<'a>,
    /// Converts amounts of load to requests.
    requests_per_unit: f64,
    /// The job time after which a director wanted no more load.
    open_end: Option<Duration>,
}

/// The sent and missing load of each datacenter that the test asked for.
pub(super) fn sent_load(
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    accounts: &Accounts<'_>,
    clock: &Clock,
) -> Vec<DatacenterLoad> {
    let mut datacenters = Vec::new();
    for part in facts.parts.iter().filter(|part| part.role != PartRole::Moved) {
        let mut workflows = Vec::new();
        let mut waits = Vec::new();
        for run in accounts.runs().filter(|run| run.part == part.index) {
            let requests_per_unit = requests_per_unit(facts, accounts, run.workflow);
            let open_end = planned::open_end(facts, runs, run.workflow);
            let (sent, run_waits) =
                RunEvidence { facts, clock, part, run, requests_per_unit, open_end }.sent_load();
            workflows.push(sent);
            waits.push(run_waits);
        }

        datacenters.push(DatacenterLoad {
            datacenter: part.datacenter.to_string(),
            is_lost: part.is_given_up(),
            is_left_out: false,
            is_cleanup: part.role == PartRole::Cleanup,
            workflows,
            waits,
        });
    }

    datacenters.extend(load_of_left_out(facts, clock));
    datacenters
}

/// The load of the datacenters that could not run the job. Each missing copy of the whole load is
/// booked under one of them.
fn load_of_left_out(facts: &Facts<'_>, clock: &Clock) -> Vec<DatacenterLoad> {
    let (copies, cause) = left_out_copies(facts);

    let mut datacenters = Vec::new();
    for (left_out, number) in facts.left_out.iter().zip(0..) {
        let mut workflows = Vec::new();
        for (index, workflow) in facts.workflows() {
            let amount = if number < copies { workflow.load.total_due(&Slice::whole()) } else { 0 };
            let (from, to) = clock.running(index).unwrap_or_default();
            workflows.push(SentLoad {
                account: Account::unsent(amount, cause),
                segments: workflow.load.segments(),
                running: (from, to),
                shortfalls: vec![Shortfall { from, to, cause, amount }],
                ..SentLoad::default()
            });
        }

        datacenters.push(DatacenterLoad {
            datacenter: left_out.datacenter.to_string(),
            is_left_out: true,
            workflows,
            ..DatacenterLoad::default()
        });
    }
    datacenters
}

/// Requests of a workflow per unit of load that was sent.
#[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
fn requests_per_unit(facts: &Facts<'_>, accounts: &Accounts<'_>, workflow: WorkflowIndex) -> f64 {
    let runs = accounts.of_workflow(workflow).iter();
    let sent: u64 = runs.map(|run| run.account.done + run.account.cut).sum();

    let steps =
        facts.measured.totals.values().flat_map(|stats| &stats.steps).filter(|(index, _)| {
            facts.plan.steps.get(index.get()).is_some_and(|step| step.workflow == workflow)
        });
    steps.map(|(_, step)| step.outcomes.total()).sum::<u64>() as f64 / sent.max(1) as f64
}

impl<'a> RunEvidence<'a> {
    fn sent_load(&self) -> (SentLoad, RunWaits) {
        let running = self.clock.running(self.run.workflow).unwrap_or_default();
        let (first_start, _) = running;

        let mut sent = SentLoad {
            account: self.run.account.clone(),
            segments: self.planned().segments(self.run.load_times.start..self.last_load_time()),
            running,
            late: self.start_delay(),
            behind: self.lag_behind(first_start).unwrap_or_default(),
            shortfalls: self.timed_shortfalls(),
            unreported: self.unreported_in_interruptions(),
            stalls: self.vu_stalls(),
        };
        self.add_rest(&mut sent);

        // Only the whole course of the run shows these two causes, so no worker reports them.
        let waits = self.analyze_waits(&mut sent).unwrap_or_default();
        let may_end_with_rows = self.facts.plan.policies.ends_with_rows
            && (!self.is_timed() || sent.has_rows_until_peak(self.planned().schedule()));
        if !may_end_with_rows {
            sent.require_rows();
        }

        if self.part.role == PartRole::Cleanup {
            sent.stalls = None; // Its slice stands for no VUs.
        }
        (sent, waits)
    }

    const fn planned(&self) -> &'a PlannedLoad<'a> {
        &self.run.planned
    }

    /// Whether the load ends after a duration, and not after a number of iterations.
    fn is_timed(&self) -> bool {
        self.planned().schedule().kind() != LoadKind::Iterations
    }

    /// The load time until which the datacenter had to send load.
    fn last_load_time(&self) -> Duration {
        let open_end = self.open_end.map_or(Duration::MAX, |end| self.planned().load_time(end));
        self.run.load_times.end.min(open_end)
    }

    fn in_test_time(&self, shortfall: Shortfall) -> Shortfall {
        let [from, to] = [shortfall.from, shortfall.to].map(|at| self.clock.test.test_time(at));
        Shortfall { from, to, ..shortfall }
    }

    fn analyze_waits(&self, sent: &mut SentLoad) -> Option<RunWaits> {
        let measured = self.facts.measured;
        let no_waits = LongWaits::default();
        let waits = measured.long_waits.get(&self.run.key()).unwrap_or(&no_waits);
        let stats = measured.totals.get(&self.run.part)?;

        let clock = self.clock;
        let evidence = WaitEvidence {
            plan: self.facts.plan,
            workflow: self.run.workflow,
            waits,
            stats: &stats.to_sparse(),
            job_end: clock.test.job_time(clock.now, measured.series().window()),
            test_time: &|job_time| clock.test.test_time(job_time),
            warmup_end: clock.warmup.map_or(Duration::ZERO, |(_, end)| end),
        };
        Some(evidence.analyze(sent))
    }

    /// The missing load whose time is known, because an attempt has reported it or it lies in an
    /// interruption.
    fn timed_shortfalls(&self) -> Vec<Shortfall> {
        let mut shortfalls: Vec<_> =
            periods_of(&self.facts.measured.shortfalls, self.run.key()).collect();
        if let Some(correction) = self.run.correction {
            correction.apply(&mut shortfalls);
        }

        for (Interruption { job_times, cause, .. }, amount) in &self.run.interruptions {
            shortfalls.push(Shortfall {
                from: job_times.start,
                to: job_times.end,
                cause: *cause,
                amount: *amount,
            });
        }
        shortfalls.into_iter().map(|shortfall| self.in_test_time(shortfall)).collect()
    }

    /// The requests that lost attempts may have sent without reporting them.
    fn unreported_in_interruptions(&self) -> Vec<Shortfall> {
        let mut unreported = Vec::new();
        for (interruption, amount) in &self.run.interruptions {
            if interruption.cause.hides_requests() && interruption.after.number.0 > 0 {
                unreported.extend(self.unreported(interruption, self.requests(*amount)));
            }
        }
        unreported.into_iter().map(|shortfall| self.in_test_time(shortfall)).collect()
    }

    /// Adds the missing load that has no time yet. It was due between the last reported window and
    /// the planned end of the run.
    fn add_rest(&self, sent: &mut SentLoad) {
        let (start, actual_end) = sent.running;
        let to = if self.is_timed() { start + self.last_load_time() } else { actual_end };
        let reported_until = self.facts.reported_until(self.run.key());
        let first_due = start + self.run.load_times.start;
        let from = reported_until.map_or(first_due, |at| self.clock.test.test_time(at)).min(to);

        let rest = self.run.rest;
        for &(cause, total) in &self.run.account.missing {
            let timed = sent.shortfalls.iter().filter(|shortfall| shortfall.cause == cause);
            let amount = total.saturating_sub(timed.map(|shortfall| shortfall.amount).sum());
            sent.shortfalls.push(Shortfall { from, to, cause, amount });

            if cause == rest && cause.hides_requests() {
                sent.unreported.push(Shortfall { from, to, cause, amount: self.requests(amount) });
            }
        }

        // Without a final report, the outcomes of the requests that were in flight are unknown too.
        if rest.hides_requests() {
            for (_, progress) in self.facts.attempts_of(self.run.key()) {
                let (in_flight, oldest) = progress.newest.open;
                let began = from.saturating_sub(oldest);
                sent.unreported.push(Shortfall {
                    from: began,
                    to: from,
                    cause: rest,
                    amount: in_flight.into(),
                });
            }
        }
    }

    /// How much later than in the first datacenter the run started; `None` if the lag is normal, or
    /// if the test accepts it with `best_effort`.
    fn lag_behind(&self, first_start: Duration) -> Option<Duration> {
        let started = self.part.workflow_report(self.run.workflow)?.started?;
        let lag = self.clock.test.test_time(started).saturating_sub(first_start);
        (lag >= SKEW_MIN && self.facts.plan.run.best_effort.is_none()).then_some(lag)
    }

    /// Delay of the workflow's start, including the delays of its dependencies.
    fn start_delay(&self) -> Duration {
        let delay_of = |index: WorkflowIndex| {
            let (started, _) = self.clock.running(index)?;
            Some(started.saturating_sub(self.clock.test.due(index)?)).filter(|by| *by >= SKEW_MIN)
        };

        let dependencies = self.facts.plan.dependencies_of(self.run.workflow);
        let inherited = dependencies.into_iter().filter_map(delay_of).max();
        delay_of(self.run.workflow).unwrap_or_default() + inherited.unwrap_or_default()
    }

    /// The periods in which VUs with a fixed number of iterations were stalled; `None` for other
    /// loads.
    fn vu_stalls(&self) -> Option<VuStalls> {
        if self.is_timed() || matches!(self.planned().schedule(), Load::Once { .. }) {
            return None;
        }

        let measured = self.facts.measured;
        let reported =
            |periods| periods_of(periods, self.run.key()).map(|period| self.in_test_time(period));
        let mut times: Vec<Shortfall> = reported(&measured.standstills).collect();
        for (Interruption { job_times, cause, planned, .. }, _) in &self.run.interruptions {
            let [from, to] =
                [job_times.start, job_times.end].map(|at| self.clock.test.test_time(at));
            let amount = vu_micros(planned.vus_max(), to.saturating_sub(from));
            times.push(Shortfall { from, to, cause: *cause, amount });
        }

        let vus = self.planned().vus_max();
        let brief_waits: Vec<Shortfall> = reported(&measured.brief_waits).collect();
        let stalled_vu_time: u64 = times.iter().chain(&brief_waits).map(|stall| stall.amount).sum();
        if stalled_vu_time >= vu_micros(vus, BRIEF_WAITS_COUNT_FROM) {
            times.extend(brief_waits);
        }
        Some(VuStalls { vus, times })
    }

    /// Upper bound of the requests that an attempt sent without reporting them: those in flight in
    /// its last window, and those that it can have started until its lease ended. `planned` is the
    /// number of requests due in the interruption.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "counts"
    )]
    fn unreported(&self, interruption: &Interruption<'_>, planned: u64) -> Vec<Shortfall> {
        let progress = self.facts.measured.attempts.get(&interruption.after);
        // An attempt whose last window has arrived has reported all of its requests.
        if progress.is_some_and(|progress| progress.has_ended) {
            return Vec::new();
        }
        let newest = progress.map(|progress| progress.newest).unwrap_or_default();

        // Its lease may have been renewed until the end of the window that it did not report.
        let from = interruption.job_times.start;
        let length = interruption.job_times.end.saturating_sub(from);
        let lease =
            self.part.report.as_ref().and_then(|report| report.lease).filter(|_| self.is_timed());
        let window = self.facts.measured.series().window();
        let sending = lease.map_or(length, |lease| length.min(lease + window));
        let share = if length.is_zero() { 1.0 } else { sending.div_duration_f64(length) };

        // A load with a duration can send more than the estimate in `planned`, whereas a number of
        // iterations limits the requests however long the interruption lasts.
        let at_last_rate = if self.is_timed() { newest.rate * sending.as_secs_f64() } else { 0.0 };
        let started = (planned as f64 * share).max(at_last_rate).ceil() as u64;

        let (in_flight, oldest) = newest.open;
        let cause = interruption.cause;
        vec![
            Shortfall {
                from: from.saturating_sub(oldest),
                to: from,
                cause,
                amount: in_flight.into(),
            },
            Shortfall { from, to: from + sending, cause, amount: started },
        ]
    }

    /// Converts an amount of load to requests, rounding up.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "counts"
    )]
    fn requests(&self, amount: u64) -> u64 {
        (amount as f64 * self.requests_per_unit).ceil() as u64
    }
}
