//! The account of load, which explains all planned load of a job as done, interrupted, or missing.
//!
//! Attempts report what they have done, and leaders report *gaps*, in which a shard had no running
//! attempt. This module adds the planned amounts, and a cause for the *rest* that neither explains.
//! Amounts are iterations, or VU-microseconds for looping VUs.
//!
//! A *part* is one datacenter's share of a job, and its *slice* is its fraction of the load. The
//! part divides each workflow into *shards*, and an *attempt* is one run of a shard on a worker.

mod shared_iterations;

use std::collections::BTreeMap;

use hyperscale_metrics::{
    Account, AccountInputs, AttemptTotals, Interruption, LoadCause, LoadMeasure, SeriesKey,
};
use hyperscale_model::{AttemptId, EndStatus, FailureCause, NodeId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Datacenters, Load, LoadKind, Plan, Slice, Split, Workflow};
use hyperscale_results::{AccountView, DatacenterLoad};
use hyperscale_wire::{Gap, InheritedProgress, WorkflowState};

use crate::owner::OwnedJob;
use crate::owner::shortage::Correction;
use crate::state::{Job, PartEnd, Target};

/// The account of one workflow in one datacenter.
pub(super) struct LoadAccount {
    pub(super) account: Account,
    /// The gaps, each with the exact amount of load that is missing in it.
    pub(super) gaps: Vec<(Gap, u64)>,
    /// Cause of the missing load that no attempt or gap explains.
    pub(super) rest: LoadCause,
    pub(super) dropped: Option<DroppedIterations>,
    pub(super) correction: Option<Correction>,
}

impl LoadAccount {
    /// The load that is missing for a cause, apart from the gaps that the leader has reported.
    pub(super) fn missing_outside_gaps(&self, cause: LoadCause) -> u64 {
        let missing = self.account.missing.iter().find(|(known, _)| *known == cause);
        let gaps = self.gaps.iter().filter(|(gap, _)| gap.cause == cause);
        let in_gaps: u64 = gaps.map(|(_, amount)| amount).sum();
        missing.map_or(0, |(_, amount)| *amount).saturating_sub(in_gaps)
    }
}

/// Shared iterations that no attempt has drawn.
#[derive(Clone)]
pub(super) struct DroppedIterations {
    pub(super) count: u64,
    /// The counters that these iterations raise.
    pub(super) counters: Vec<SeriesKey>,
}

/// An amount of missing load in a replay that may be corrected.
struct Estimate {
    amount: u64,
    cause: LoadCause,
    part: usize,
    /// The index of the gap in its part; `None` for the rest of the part's missing load.
    gap: Option<usize>,
}

struct EndedPart<'a> {
    index: PartIndex,
    target: &'a Target,
    end: &'a PartEnd,
}

impl EndedPart<'_> {
    fn gaps(&self, workflow: WorkflowIndex) -> impl Iterator<Item = &Gap> {
        self.end.gaps.iter().filter(move |gap| gap.shard.workflow == workflow)
    }
}

/// The account of a job.
pub(super) struct Accounts {
    /// By workflow.
    pub(super) views: Vec<AccountView>,
    /// By part and workflow.
    pub(super) parts: Vec<(PartIndex, Vec<LoadAccount>)>,
}

/// How many times the whole load is missing because datacenters were left out, and the cause to
/// book it under. A load that is split goes to the others.
pub(super) fn left_out(plan: &Plan, job: &Job) -> (u64, LoadCause) {
    let copies = match plan.run.datacenters {
        _ if plan.run.split != Split::Each => 0,
        Datacenters::Choose(wanted) => {
            usize::from(wanted).saturating_sub(job.latest_parts().count())
        }
        Datacenters::All | Datacenters::Named(_) => job.left_out.len(),
    };
    let cause =
        plan.run.best_effort.map_or(LoadCause::DatacenterLeftOut, |_| LoadCause::BestEffort);
    (copies as u64, cause)
}

/// Makes the accounts of a replay add up to its rows. The rows in a gap are only estimated, from
/// the rate and an even share of the sessions, so any difference is an error of these estimates.
fn balance_replay(parts: &mut [LoadAccount], rows: u64) {
    let planned: u64 = parts.iter().map(|part| part.account.planned).sum();
    let mut lacking = rows.saturating_sub(planned);
    let mut excess = planned.saturating_sub(rows);

    // The largest estimate gets all lacking rows. An excess may have to come out of several.
    for Estimate { amount, cause, part, gap } in estimates_by_size(parts) {
        let LoadAccount { account, gaps, .. } = &mut parts[part];
        let added = std::mem::take(&mut lacking);
        let removed = account.remove_from_plan(cause, amount.min(excess));
        account.add(&Account::unsent(added, cause));
        excess -= removed;

        if let Some((gap, amount)) = gap.and_then(|index| gaps.get_mut(index)) {
            *amount = *amount + added - removed;
            *gap = gap.clone().with_amount(LoadKind::Arrivals, *amount);
        }
    }
}

/// The estimates of all parts, largest first. Among equal amounts, known causes come first.
fn estimates_by_size(parts: &[LoadAccount]) -> Vec<Estimate> {
    let mut estimates = Vec::new();
    for (part, LoadAccount { account, gaps, rest, .. }) in parts.iter().enumerate() {
        for (index, (gap, amount)) in gaps.iter().enumerate() {
            estimates.push(Estimate { amount: *amount, cause: gap.cause, part, gap: Some(index) });
        }
        let missing_rest = account.missing.iter().find(|(cause, _)| cause == rest);
        let amount = missing_rest.map_or(0, |(_, amount)| *amount);
        estimates.push(Estimate { amount, cause: *rest, part, gap: None });
    }

    estimates.sort_by_key(|estimate| {
        (std::cmp::Reverse(estimate.amount), estimate.cause == LoadCause::Unexplained)
    });
    estimates
}

impl OwnedJob {
    /// The account of a job whose parts have all ended.
    pub(super) fn account(&self, job: &Job) -> Accounts {
        let ended = job.current_parts().chain(job.cleanup_parts()).filter_map(|part| {
            let (target, end) = job.parts.get(usize::from(part.0))?;
            Some(EndedPart { index: part, target, end: end.as_ref()? })
        });
        let ended: Vec<EndedPart<'_>> = ended.collect();

        let mut parts: Vec<_> = ended.iter().map(|part| (part.index, Vec::new())).collect();
        let mut views = Vec::new();
        for (workflow, index) in self.plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            let mut accounts = self.workflow_accounts(job, &ended, workflow, index);
            for (part, load) in ended.iter().zip(&mut accounts) {
                if job.direction.is_unused() {
                    self.scale_lost_load(job, part.index, index, load);
                } else {
                    self.plan_by_commands(job, part.index, index, load);
                }
            }

            let by_part = ended.iter().map(|part| part.index).zip(&mut accounts);
            // Workers cannot tell whether unique rows were used up, lost, or late, so the causes
            // that they have reported may need a correction.
            self.explain_shortage(job, index, by_part.collect());

            let mut total = self.left_out_account(job, workflow);
            for ((_, part_accounts), load) in parts.iter_mut().zip(accounts) {
                total.add(&load.account);
                part_accounts.push(load);
            }
            views.push(AccountView::new(&self.plan, workflow, &total));
        }

        Accounts { views, parts }
    }

    /// The account of each workflow, including the causes that only the final analysis finds.
    pub(super) fn final_account_views(
        &self,
        job: &Job,
        sent: &[DatacenterLoad],
    ) -> Vec<AccountView> {
        let mut views = Vec::new();
        for (index, workflow) in (0..).map(WorkflowIndex).zip(&self.plan.workflows) {
            let datacenters = sent.iter().filter(|datacenter| !datacenter.is_left_out);
            let loads =
                datacenters.filter_map(|datacenter| datacenter.workflows.get(usize::from(index.0)));

            let mut total = self.left_out_account(job, workflow);
            loads.clone().for_each(|load| total.add(&load.account));
            let mut view = AccountView::new(&self.plan, workflow, &total);
            view.add_stall_times(loads);
            view.shape = self.directed_shape(job, index).or(view.shape);
            views.push(view);
        }
        views
    }

    /// The account of the load that is missing because datacenters were left out.
    fn left_out_account(&self, job: &Job, workflow: &Workflow) -> Account {
        let (copies, cause) = left_out(&self.plan, job);
        Account::unsent(workflow.load.total_due(&Slice::whole()) * copies, cause)
    }

    /// The accounts of one workflow, in the order of `parts`.
    fn workflow_accounts(
        &self,
        job: &Job,
        parts: &[EndedPart<'_>],
        workflow: &Workflow,
        index: WorkflowIndex,
    ) -> Vec<LoadAccount> {
        let reported: Vec<Vec<_>> = parts
            .iter()
            .map(|part| self.statistics.reported(part.index, index).collect())
            .collect();
        let mut evidence: Vec<AccountInputs<'_>> = parts
            .iter()
            .zip(&reported)
            .map(|(part, attempts)| self.evidence(job, part, workflow, index, attempts))
            .collect();
        // If iterations were handed out on demand, this replaces each part's planned load by what
        // it has drawn, plus its share of the undrawn iterations. Cleanup parts draw none.
        let loaded = parts.partition_point(|part| part.target.cleanup.is_none());
        let mut dropped =
            self.assign_shared_iterations(&parts[..loaded], index, &mut evidence[..loaded]);
        dropped.resize(parts.len(), None);

        let mut accounts = Vec::new();
        for ((part, evidence), dropped) in parts.iter().zip(&evidence).zip(dropped) {
            // The exact amounts replace the leader's estimates of the gaps.
            let (account, exact_amounts) = if job.is_responsible(part.index, index) {
                Account::of(evidence)
            } else {
                (account_of_repetitions(evidence), Vec::new())
            };
            let gaps = part.gaps(index).zip(exact_amounts).map(|(gap, (cause, amount))| {
                (Gap { cause, ..gap.clone() }.with_amount(workflow.load.kind(), amount), amount)
            });
            accounts.push(LoadAccount {
                account,
                gaps: gaps.collect(),
                rest: evidence.remainder_cause,
                dropped,
                // The cause of missing load is corrected later if unique rows have run out.
                correction: None,
            });
        }

        // A replay of recorded traffic plans one iteration for each row of the recording.
        if workflow.load.recording().is_some() {
            balance_replay(&mut accounts, evidence.iter().map(|part| part.planned).sum());
        }
        accounts
    }

    /// Collects what was planned and what was reported for one workflow in one part.
    fn evidence<'a>(
        &self,
        job: &Job,
        part: &EndedPart<'_>,
        workflow: &Workflow,
        index: WorkflowIndex,
        attempts: &'a [(AttemptId, AttemptTotals)],
    ) -> AccountInputs<'a> {
        let load = &workflow.load;
        let slice = &part.target.slice;
        // A part that took over from a lost datacenter has the progress of each workflow at that
        // time.
        let inherited = part.target.continues.as_ref().map(|(_, workflows)| workflows.as_slice());

        let mut rest = self.cause_of_rest(part.index, index, part.end);
        // A slice can use no core if it is too small to get a single VU or iteration.
        if rest == LoadCause::Unexplained && workflow.cores_max(slice) == 0 {
            rest = LoadCause::TooFewVus;
        } else if rest == LoadCause::Unexplained && inherited.is_some() && attempts.is_empty() {
            rest = LoadCause::DatacenterLost; // Its time was over before it had cores.
        }

        // If the load moved between datacenters, each part only answers for the load that was due
        // between its own takeover and that of its successor.
        let due_before_takeover =
            |workflows: &[InheritedProgress]| match workflows.get(usize::from(index.0)) {
                None | Some(InheritedProgress::Waiting) => 0,
                Some(InheritedProgress::Running { at, .. }) => load.due_before(slice, *at),
                Some(InheritedProgress::Ended { .. }) => load.total_due(slice),
            };
        let until = job
            .successor(part.index)
            .map_or(load.total_due(slice), |(_, workflows)| due_before_takeover(workflows));

        let key = |id: AttemptId| (id.shard.shard.0, id.number.0);
        AccountInputs {
            measure: counting(workflow),
            planned: if job.is_responsible(part.index, index) {
                until.saturating_sub(inherited.map_or(0, due_before_takeover))
            } else {
                0
            },
            attempts: attempts
                .iter()
                .map(|(id, totals)| (key(*id), totals))
                .collect::<BTreeMap<_, _>>(),
            interruptions: part.gaps(index).map(interruption).collect(),
            remainder_cause: rest,
        }
    }

    /// Whether an attempt was lost before its last window. If only its last iterations were
    /// running, this leaves no gap.
    pub(super) fn has_lost_metrics(&self, job: &Job) -> bool {
        use LoadCause::{CoreLost, NoProgress, WorkerLost};
        let mut gaps = self.gaps(job);
        gaps.retain(|gap| matches!(gap.cause, WorkerLost | CoreLost | NoProgress));
        self.statistics.unfinished().any(|id| {
            gaps.iter().any(|gap| {
                gap.shard == id.shard
                    && gap.range.is_some_and(|stretch| stretch.attempt == id.number)
            })
        })
    }

    /// The attempts that have reported and are not known to be over.
    pub(super) fn running_attempts(&self, job: &Job) -> Vec<AttemptId> {
        let gaps = self.gaps(job);
        let is_running = |id: &AttemptId| {
            let part = usize::from(id.shard.part.0);
            let closes = |gap: &Gap| {
                gap.shard == id.shard
                    && gap.range.is_none_or(|stretch| stretch.attempt == id.number)
            };
            job.parts.get(part).is_some_and(|(_, end)| end.is_none())
                && self.parts.get(part).is_some_and(|progress| progress.runs(id.shard.workflow))
                && !gaps.iter().any(|gap| closes(gap) && self.statistics.precedes(*id, gap))
        };
        self.statistics.unfinished().filter(is_running).collect()
    }

    /// Cause of a workflow's missing load that no attempt or gap explains.
    fn cause_of_rest(&self, part: PartIndex, workflow: WorkflowIndex, end: &PartEnd) -> LoadCause {
        // The datacenter never reported its end. With `best_effort`, the test accepts that.
        if end.is_missing {
            return match self.plan.run.best_effort {
                Some(_) => LoadCause::BestEffort,
                None => LoadCause::DatacenterLost,
            };
        }
        // `cut_short` marks an interim result, which lacks the metrics of the rest of the job.
        if self.cut_short.is_some() || !self.statistics.is_complete(&end.attempts) {
            return LoadCause::MetricsLost;
        }

        // The workflow's own status is more specific than that of its part.
        let report = self.report(usize::from(part.0));
        let status = match report.and_then(|report| report.workflows.get(usize::from(workflow.0))) {
            Some(workflow) if let WorkflowState::Ended(status) = &workflow.state => status,
            Some(_) | None => &end.status,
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
                // `Poison` means that a shard made too many workers fail.
                FailureCause::Placement { .. } | FailureCause::Poison { .. } => {
                    LoadCause::NotPlaced
                }
                FailureCause::Lost { .. } => LoadCause::DatacenterLost,
            },
        }
    }
}

/// The account of a workflow for which another part is responsible, because of a cleanup part.
/// Nothing is planned or missing here, and whatever has run here counts as repeated.
fn account_of_repetitions(evidence: &AccountInputs<'_>) -> Account {
    let (Account { repeated, iterations, .. }, _) = Account::of(evidence);
    Account { repeated, iterations, ..Account::default() }
}

/// The name of the worker that a gap is due to.
pub(super) fn worker_of(gap: &Gap, name_of: &impl Fn(NodeId) -> String) -> String {
    if gap.worker_name.is_empty() { name_of(gap.worker) } else { gap.worker_name.clone() }
}

const fn counting(workflow: &Workflow) -> LoadMeasure {
    match (&workflow.load, workflow.load.kind()) {
        (Load::Once { .. }, _) => LoadMeasure::Once,
        (_, LoadKind::Looping) => LoadMeasure::VuTime,
        (_, LoadKind::Iterations | LoadKind::Arrivals) => LoadMeasure::Iterations,
    }
}

/// A gap as an input of the account, which measures VU time in microseconds.
fn interruption(gap: &Gap) -> Interruption {
    Interruption {
        cause: gap.cause,
        range: gap.range.map(|stretch| {
            ((gap.shard.shard.0, stretch.attempt.0), stretch.begins_at, stretch.until)
        }),
        estimate: gap.amount(),
        scale: gap.range.map_or(1.0, |stretch| stretch.scale),
    }
}
