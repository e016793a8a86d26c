//! Explains all planned load of a job as done, interrupted, or missing.
//!
//! Attempts report what they have covered. Load that none has covered lies in an interruption, or is
//! the *rest* of a workflow that ended early. [`Account::of`] takes both from the schedule, and this
//! module applies the commands of that time to them.
//!
//! Amounts are iterations, or VU-microseconds for looping VUs.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Account, AccountInputs, LoadCause, LoadMeasure, Loss};
use hyperscale_model::{EndStatus, FailureCause, PartIndex, WorkflowIndex};
use hyperscale_plan::{Datacenters, Demand, Load, LoadKind, PlannedLoad, Slice, Split, Workflow};
use hyperscale_record::{PartRecord, PartRole, RunKey};
use hyperscale_wire::{InheritedProgress, WorkflowState};

use super::facts::{Facts, JobProgress};
use super::interruptions::{self, Interruption};
use super::planned;
use super::runs::Runs;
use super::shared_iterations::{DroppedIterations, assign_shared_iterations};
use super::shortage::{Correctable, Correction, explain_shortage};

/// The accounts of a job.
#[derive(Debug)]
pub(super) struct Accounts<'a> {
    /// For each workflow, the accounts of all parts that have not moved. Cleanup parts come last.
    by_workflow: Vec<Vec<RunAccount<'a>>>,
}

/// The account of one workflow in one datacenter.
#[derive(Debug)]
pub(super) struct RunAccount<'a> {
    pub(super) part: PartIndex,
    pub(super) workflow: WorkflowIndex,
    pub(super) planned: PlannedLoad<'a>,
    /// The job time at which the workflow was due here, if it has started anywhere.
    pub(super) started: Option<Duration>,
    /// The load times that this part answers for.
    pub(super) load_times: Range<Duration>,
    pub(super) account: Account,
    /// Each interruption with the load that is missing in it.
    pub(super) interruptions: Vec<(Interruption<'a>, u64)>,
    /// Cause of the missing load that no attempt or interruption explains.
    pub(super) rest: LoadCause,
    pub(super) dropped: Option<DroppedIterations>,
    pub(super) correction: Option<Correction>,
}

impl<'a> Accounts<'a> {
    pub(super) fn of(facts: &Facts<'a>, runs: &Runs<'a>) -> Self {
        let parts: Vec<&'a PartRecord<'a>> =
            facts.parts.iter().filter(|part| part.role != PartRole::Moved).collect();
        let workflows = facts.workflows();
        let accounts = workflows
            .map(|(index, workflow)| workflow_accounts(facts, runs, &parts, index, workflow));
        Self { by_workflow: accounts.collect() }
    }

    pub(super) fn of_workflow(&self, workflow: WorkflowIndex) -> &[RunAccount<'a>] {
        self.by_workflow.get(usize::from(workflow.0)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn of_run(&self, (part, workflow): RunKey) -> Option<&RunAccount<'a>> {
        self.of_workflow(workflow).iter().find(|run| run.part == part)
    }

    /// Whether no load of a workflow is missing, except that for which no rows were left.
    pub(super) fn lacks_only_rows(&self, workflow: WorkflowIndex) -> bool {
        let mut missing = self.of_workflow(workflow).iter().flat_map(|run| &run.account.missing);
        missing.all(|(cause, _)| *cause == LoadCause::RowsUsedUp)
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = &RunAccount<'a>> {
        self.by_workflow.iter().flatten()
    }
}

/// The accounts of one workflow, in the order of `parts`.
fn workflow_accounts<'a>(
    facts: &Facts<'a>,
    runs: &Runs<'a>,
    parts: &[&'a PartRecord<'a>],
    index: WorkflowIndex,
    workflow: &Workflow,
) -> Vec<RunAccount<'a>> {
    let mut accounts = Vec::new();
    let mut inputs = Vec::new();
    for part in parts {
        let Some(run) = RunAccount::new(facts, runs, part, index) else { continue };
        inputs.push(run.inputs(facts, part, workflow));
        accounts.push(run);
    }

    // If iterations were handed out on demand, this replaces each part's planned load by what it has
    // drawn, plus its share of the undrawn iterations. Cleanup parts draw none.
    let loaded = parts.partition_point(|part| part.role == PartRole::Load);
    let dropped = assign_shared_iterations(facts, &parts[..loaded], index, &mut inputs[..loaded]);
    for (run, dropped) in accounts.iter_mut().zip(dropped) {
        run.dropped = dropped;
    }

    let mut added_by_commands = 0;
    for ((run, inputs), part) in accounts.iter_mut().zip(&inputs).zip(parts) {
        if part.disowned.contains(&index) {
            run.count_repetitions(inputs);
        } else {
            added_by_commands += run.count_load(facts, inputs);
        }
    }

    // A replay of recorded traffic plans one iteration for each row of the recording.
    if workflow.load.recording().is_some() {
        let rows: u64 = inputs.iter().map(|part| part.planned).sum();
        balance_replay(&mut accounts, rows.saturating_add_signed(added_by_commands));
    }

    let mut correctable: Vec<_> = accounts.iter_mut().map(RunAccount::correctable).collect();
    explain_shortage(facts, index, &mut correctable);
    accounts
}

impl<'a> RunAccount<'a> {
    /// An empty account.
    fn new(
        facts: &Facts<'a>,
        runs: &Runs<'a>,
        part: &'a PartRecord<'a>,
        workflow: WorkflowIndex,
    ) -> Option<Self> {
        let planned = planned::of_part(facts, runs, part, workflow)?;
        let duration = planned.schedule().duration();

        // If the load moved between datacenters, each part answers for the load that was due between
        // its own takeover and that of its successor.
        let takeover = |progress: &InheritedProgress| match progress {
            InheritedProgress::Waiting => Duration::ZERO,
            InheritedProgress::Running { at, .. } => *at,
            InheritedProgress::Ended { .. } => duration,
        };
        let handover = facts.successor((part.index, workflow));
        let from = part.inherited(workflow).map_or(Duration::ZERO, takeover);
        let to = handover.map_or(duration, |(_, progress)| takeover(progress));

        let interruptions = interruptions::of_run(facts, runs, part, workflow);
        Some(Self {
            part: part.index,
            workflow,
            planned,
            started: planned::start_in_part(facts, runs, part, workflow),
            load_times: from..to,
            account: Account::default(),
            interruptions: interruptions
                .into_iter()
                .map(|interruption| (interruption, 0))
                .collect(),
            rest: LoadCause::Unexplained,
            dropped: None,
            correction: None,
        })
    }

    pub(super) const fn key(&self) -> RunKey {
        (self.part, self.workflow)
    }

    const fn correctable(&mut self) -> Correctable<'_> {
        Correctable {
            key: self.key(),
            account: &mut self.account,
            correction: &mut self.correction,
        }
    }

    /// The load that is missing for a cause, apart from the interruptions.
    pub(super) fn missing_outside_interruptions(&self, cause: LoadCause) -> u64 {
        let missing = self.account.missing.iter().find(|(known, _)| *known == cause);
        let own = self.interruptions.iter().filter(|(interruption, _)| interruption.cause == cause);
        let interrupted: u64 = own.map(|(_, amount)| amount).sum();
        missing.map_or(0, |(_, amount)| *amount).saturating_sub(interrupted)
    }

    /// Collects what was scheduled and what was reported.
    fn inputs(
        &self,
        facts: &Facts<'a>,
        part: &PartRecord<'_>,
        workflow: &Workflow,
    ) -> AccountInputs<'a> {
        let attempts = facts.attempts_of(self.key());

        let mut rest = cause_of_rest(facts, part, self.workflow);
        // A slice can use no core if it is too small to get a single VU or iteration.
        if rest == LoadCause::Unexplained && workflow.cores_max(&part.slice) == 0 {
            rest = LoadCause::TooFewVus;
        } else if rest == LoadCause::Unexplained
            && part.continues.is_some()
            && attempts.clone().next().is_none()
        {
            rest = LoadCause::DatacenterLost; // Its time was over before it had cores.
        }

        // A fixed number of iterations is due as a whole, in the part where it ends.
        let due_before = |at: Duration| match workflow.load.iterations_of(&part.slice) {
            Some(iterations) if at >= workflow.load.duration() => iterations,
            Some(_) | None => self.planned.position(at),
        };
        let scheduled =
            due_before(self.load_times.end).saturating_sub(due_before(self.load_times.start));

        AccountInputs {
            measure: measure_of(&workflow.load),
            planned: if part.disowned.contains(&self.workflow) { 0 } else { scheduled },
            attempts: attempts
                .map(|(id, progress)| ((id.shard.shard.0, id.number.0), &progress.reported))
                .collect(),
            interruptions: self
                .interruptions
                .iter()
                .map(|(interruption, _)| interruption.in_positions())
                .collect(),
            remainder_cause: rest,
        }
    }

    /// Fills in the account of a workflow that another part answers for. Nothing is planned or
    /// missing here, and whatever has run here counts as repeated.
    fn count_repetitions(&mut self, inputs: &AccountInputs<'_>) {
        let (Account { repeated, iterations, .. }, _) = Account::of(inputs);
        self.account = Account { repeated, iterations, ..Account::default() };
        self.rest = inputs.remainder_cause;
        self.interruptions.clear();
    }

    /// Fills in the account. Returns the amount by which commands have raised the uncovered load.
    fn count_load(&mut self, facts: &Facts<'_>, inputs: &AccountInputs<'_>) -> i64 {
        let (account, losses) = Account::of(inputs);
        let scheduled = account.planned;
        self.account = account;

        for ((interruption, amount), loss) in
            self.interruptions.iter_mut().zip(losses.interruptions)
        {
            let demand = interrupted_demand(facts, interruption, loss);
            replace_missing(&mut self.account, loss.cause, demand);
            interruption.cause = loss.cause;
            *amount = demand.wanted + loss.unresolved;
        }

        self.rest = inputs.remainder_cause;
        self.count_rest(facts, losses.remainder);
        self.account.planned.cast_signed() - scheduled.cast_signed()
    }

    /// Applies the commands to the rest, which was due after all that the datacenter has reported.
    fn count_rest(&mut self, facts: &Facts<'_>, rest: Loss) {
        let interrupted =
            self.interruptions.iter().map(|(interruption, _)| interruption.job_times.end);
        let known_until = interrupted.chain(facts.reported_until(self.key())).max();
        let from = known_until.map_or(Duration::ZERO, |at| self.planned.load_time(at));
        let unreported = from.max(self.load_times.start)..self.load_times.end;

        let has_completed = self.rest == LoadCause::Unexplained;
        let is_directed = self.planned.is_directed_at(unreported.end);
        if !is_directed || (has_completed && !facts.commands.has_finished_job()) {
            if !has_completed {
                let demand = scaled_demand(&self.planned, unreported, rest.skipped);
                replace_missing(&mut self.account, rest.cause, demand);
            }
            return;
        }

        // The schedule says nothing about a directed load, so the rest is what the commands have
        // asked for, and nothing else explains.
        self.account.remove_from_plan(rest.cause, rest.skipped);
        let total = self.planned.demand(self.load_times.clone()).planned();
        if has_completed {
            if facts.attempts_of(self.key()).next().is_some() {
                return self.remove_graceful_stop(total);
            }
            self.rest = LoadCause::NotPlaced; // The job was ended before this part had cores.
        }

        let last = self.planned.demand(unreported);
        let unexplained = total.saturating_sub(self.account.planned).max(last.planned());
        let demand =
            Demand { scheduled: 0, wanted: unexplained - last.omitted, omitted: last.omitted };
        replace_missing(&mut self.account, self.rest, demand);
    }

    /// Reduces the account to the `directed` load. Workers do not know that a director has ended
    /// the job, so they also report the VUs that finish their iterations afterwards.
    fn remove_graceful_stop(&mut self, directed: u64) {
        let excess = self.account.planned.saturating_sub(directed).min(self.account.done);
        self.account.planned -= excess;
        self.account.done -= excess;
    }
}

/// The load of an interruption, after the commands of its time.
fn interrupted_demand(facts: &Facts<'_>, interruption: &Interruption<'_>, loss: Loss) -> Demand {
    let Interruption { planned, load_times, .. } = interruption;
    if !planned.is_directed_at(load_times.end) {
        return scaled_demand(planned, load_times.clone(), loss.skipped);
    }

    // The VUs of a drained worker stop one by one, before its metrics end. Those of a worker that is
    // lost during a stop have left because of that stop.
    let is_lost_in_stop = loss.cause.hides_requests()
        && interruption.stopped.is_some_and(|stopped| stopped < interruption.job_times.end);
    let attempt = facts.measured.attempts.get(&interruption.after).filter(|_| !is_lost_in_stop);
    let stopped_early = attempt.map_or(0, |attempt| attempt.reported.stopped_vu_time());

    let demand = planned.demand(load_times.clone());
    Demand { scheduled: loss.skipped, wanted: demand.wanted + stopped_early, ..demand }
}

/// Applies the scaling of a range of load time to `scheduled` load. That amount is exact, whereas the
/// range is only known to a window, so only the ratio of the range carries over.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "amounts are positive, and stay below 2^53"
)]
fn scaled_demand(planned: &PlannedLoad<'_>, load_times: Range<Duration>, scheduled: u64) -> Demand {
    let scale_at_end = planned.scale_at(load_times.end);
    let of_range = planned.demand(load_times);
    let times = |factor: f64| (scheduled as f64 * factor).round() as u64;

    // A schedule without VUs can still be scaled up.
    if of_range.scheduled == 0 {
        let wanted = times(scale_at_end);
        return Demand {
            scheduled,
            wanted: wanted + of_range.wanted,
            omitted: scheduled.saturating_sub(wanted),
        };
    }

    let [wanted, all] = [of_range.wanted, of_range.planned()]
        .map(|amount| times(amount as f64 / of_range.scheduled as f64));
    Demand { scheduled, wanted, omitted: all.saturating_sub(wanted) }
}

/// Replaces scheduled load that is missing for a cause by what commands have made of it.
fn replace_missing(account: &mut Account, cause: LoadCause, demand: Demand) {
    account.remove_from_plan(cause, demand.scheduled);
    account.add(&Account::unsent(demand.wanted, cause));
    account.add(&Account::unsent(demand.omitted, LoadCause::ScaledDown));
}

/// Cause of a workflow's missing load that no attempt or interruption explains.
fn cause_of_rest(facts: &Facts<'_>, part: &PartRecord<'_>, workflow: WorkflowIndex) -> LoadCause {
    let Some(outcome) = part.outcome.as_ref() else { return LoadCause::Unexplained };
    if outcome.is_missing {
        return facts.lost_datacenter_cause();
    }
    if facts.progress == JobProgress::CutShort || !facts.measured.is_complete(&outcome.last_deltas)
    {
        return LoadCause::MetricsLost;
    }

    // The workflow's own status is more specific than that of its part.
    let status = match part.workflow_report(workflow).map(|report| &report.state) {
        Some(WorkflowState::Ended(status)) => status,
        Some(_) | None => &outcome.status,
    };
    match status {
        EndStatus::Completed => LoadCause::Unexplained,
        EndStatus::Cancelled { .. } => LoadCause::Cancelled,
        EndStatus::TimedOut => LoadCause::Deadline,
        EndStatus::Skipped { .. } => LoadCause::WorkflowSkipped,
        EndStatus::Failed { cause } => match cause {
            FailureCause::Threshold { .. } | FailureCause::Test { .. } => LoadCause::Aborted,
            // The workflow needed a value that an earlier workflow never published.
            FailureCause::Context { .. } => LoadCause::WorkflowSkipped,
            FailureCause::Placement { .. } => LoadCause::NotPlaced,
            FailureCause::Poison { .. } => LoadCause::WorkerLost,
            FailureCause::Lost { .. } => LoadCause::DatacenterLost,
        },
    }
}

const fn measure_of(load: &Load) -> LoadMeasure {
    match (load, load.kind()) {
        (Load::Once { .. }, _) => LoadMeasure::Once,
        (_, LoadKind::Looping) => LoadMeasure::VuTime,
        (_, LoadKind::Iterations | LoadKind::Arrivals) => LoadMeasure::Iterations,
    }
}

/// How many times the whole load is missing because datacenters were left out, and the cause to
/// book it under. A load that is split goes to the others.
pub(super) fn left_out_copies(facts: &Facts<'_>) -> (u64, LoadCause) {
    let run = &facts.plan.run;
    // A part that continues another one has the same share.
    let shares =
        facts.parts.iter().filter(|part| part.role == PartRole::Load && part.continues.is_none());

    let copies = match run.datacenters {
        _ if run.split != Split::Each => 0,
        Datacenters::Choose(wanted) => usize::from(wanted).saturating_sub(shares.count()),
        Datacenters::All | Datacenters::Named(_) => facts.left_out.len(),
    };
    let cause = run.best_effort.map_or(LoadCause::DatacenterLeftOut, |_| LoadCause::BestEffort);
    (copies as u64, cause)
}

/// The account of the load that is missing because datacenters were left out.
pub(super) fn of_left_out(facts: &Facts<'_>, workflow: &Workflow) -> Account {
    let (copies, cause) = left_out_copies(facts);
    Account::unsent(workflow.load.total_due(&Slice::whole()) * copies, cause)
}

/// An amount of missing load in a replay that may be corrected.
struct Estimate {
    amount: u64,
    cause: LoadCause,
    run: usize,
    /// The index of the interruption in its run; `None` for the rest.
    interruption: Option<usize>,
}

/// Makes the accounts of a replay add up to its rows. The rows in a gap are only estimated, from
/// the rate and an even share of the sessions, so any difference is an error of these estimates.
fn balance_replay(runs: &mut [RunAccount<'_>], rows: u64) {
    let planned: u64 = runs.iter().map(|run| run.account.planned).sum();
    let mut lacking = rows.saturating_sub(planned);
    let mut excess = planned.saturating_sub(rows);

    // The largest estimate gets all lacking rows. An excess may have to come out of several.
    for Estimate { amount, cause, run, interruption } in estimates_by_size(runs) {
        let RunAccount { account, interruptions, .. } = &mut runs[run];
        let added = std::mem::take(&mut lacking);
        let removed = account.remove_from_plan(cause, amount.min(excess));
        account.add(&Account::unsent(added, cause));
        excess -= removed;

        if let Some((_, amount)) = interruption.and_then(|index| interruptions.get_mut(index)) {
            *amount = *amount + added - removed;
        }
    }
}

/// The estimates of all runs, largest first. Among equal amounts, known causes come first.
fn estimates_by_size(runs: &[RunAccount<'_>]) -> Vec<Estimate> {
    let mut estimates = Vec::new();
    for (run, RunAccount { account, interruptions, rest, .. }) in runs.iter().enumerate() {
        for (index, (Interruption { cause, .. }, amount)) in interruptions.iter().enumerate() {
            estimates.push(Estimate {
                amount: *amount,
                cause: *cause,
                run,
                interruption: Some(index),
            });
        }

        let missing_rest = account.missing.iter().find(|(cause, _)| cause == rest);
        let amount = missing_rest.map_or(0, |(_, amount)| *amount);
        estimates.push(Estimate { amount, cause: *rest, run, interruption: None });
    }

    estimates.sort_by_key(|estimate| {
        (std::cmp::Reverse(estimate.amount), estimate.cause == LoadCause::Unexplained)
    });
    estimates
}
