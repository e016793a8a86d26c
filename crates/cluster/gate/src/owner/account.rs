//! Gathers the evidence for a job's account of load, and shows its gaps.

use std::collections::BTreeMap;

use hyperscale_metrics::{
    Account, AttemptTotals, Evidence, Interruption, Leftover, LoadCause, LoadMeasure, SeriesKey,
};
use hyperscale_model::{AttemptId, EndStatus, FailureCause, NodeId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Datacenters, Load, LoadKind, Plan, Slice, Split, Stock, Workflow};
use hyperscale_results::{AccountView, GapView, gap_view};
use hyperscale_wire::{Gap, Inherited, WorkflowState};

use crate::owner::OwnedJob;
use crate::owner::shortage::Correction;
use crate::state::{Job, PartEnd, Target};

/// A move that costs each VU less than this, such as one during a pause, is counted in the account
/// but not shown as a gap.
const NEGLIGIBLE_MOVE_SECONDS: f64 = 0.01;

/// The account of one workflow in one datacenter.
pub(super) struct LoadAccount {
    pub(super) account: Account,
    /// Each with its exact amount.
    pub(super) gaps: Vec<(Gap, u64)>,
    /// Cause of the missing load that no attempt or gap explains.
    pub(super) rest: LoadCause,
    /// Shared iterations that no attempt has drawn, with the counters that they raise.
    pub(super) dropped: Option<(u64, Vec<SeriesKey>)>,
    pub(super) correction: Option<Correction>,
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
    /// With exact amounts.
    pub(super) gaps: Vec<GapView>,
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
/// the
/// rate and an even share of the sessions, but all rows that nothing else explains must be theirs.
fn settle(mut parts: Vec<&mut LoadAccount>, rows: u64) {
    let planned: u64 = parts.iter().map(|it| it.account.planned).sum();
    // Each with its part, and its gap unless it is the rest of the part.
    let mut estimates: Vec<(u64, LoadCause, usize, Option<usize>)> = Vec::new();
    for (part, LoadAccount { account, gaps, rest, .. }) in parts.iter().enumerate() {
        let of_rest = account.missing.iter().find(|(cause, _)| cause == rest);
        estimates.extend(
            gaps.iter().zip(0..).map(|((gap, amount), at)| (*amount, gap.cause, part, Some(at))),
        );
        estimates.push((of_rest.map_or(0, |(_, amount)| *amount), *rest, part, None));
    }
    estimates.sort_by_key(|(amount, cause, ..)| {
        (std::cmp::Reverse(*amount), *cause == LoadCause::Unexplained)
    });
    let (mut lacking, mut excess) = (rows.saturating_sub(planned), planned.saturating_sub(rows));
    for (amount, cause, part, gap) in estimates {
        let LoadAccount { account, gaps, .. } = &mut *parts[part];
        let (added, removed) =
            (std::mem::take(&mut lacking), account.unplan(cause, amount.min(excess)));
        account.add(&Account::unsent(added, cause));
        excess -= removed;
        if let Some((gap, amount)) = gap.and_then(|at| gaps.get_mut(at)) {
            *amount = *amount + added - removed;
            *gap = gap.clone().with_amount(LoadKind::Arrivals, *amount);
        }
    }
}

impl OwnedJob {
    /// The account of a job whose parts have all ended.
    pub(super) fn account(&self, job: &Job, name_of: &impl Fn(NodeId) -> String) -> Accounts {
        let ended = job.current_parts().filter_map(|part| {
            let (target, end) = job.parts.get(usize::from(part.0))?;
            Some(EndedPart { index: part, target, end: end.as_ref()? })
        });
        let ended: Vec<EndedPart<'_>> = ended.collect();
        let mut parts: Vec<(_, Vec<LoadAccount>)> =
            ended.iter().map(|part| (part.index, Vec::new())).collect();
        let mut gaps = Vec::new();
        for (workflow, index) in self.plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            let reported: Vec<Vec<_>> = ended
                .iter()
                .map(|it| self.statistics.reported(it.index, index).collect())
                .collect();
            let mut evidence: Vec<Evidence<'_>> = (ended.iter().zip(&reported))
                .map(|(part, attempts)| self.evidence(job, part, (workflow, index), attempts))
                .collect();
            let dropped = self.share_out(&ended, index, &mut evidence);
            for (at, (evidence, dropped)) in evidence.iter().zip(dropped).enumerate() {
                let (account, exact) = Account::of(evidence);
                let exact = ended[at].gaps(index).zip(exact).map(|(gap, (cause, amount))| {
                    (Gap { cause, ..gap.clone() }.with_amount(workflow.load.kind(), amount), amount)
                });
                let exact: Vec<(Gap, u64)> = exact.collect();
                parts[at].1.push(LoadAccount {
                    account,
                    gaps: exact,
                    rest: evidence.rest,
                    dropped,
                    correction: None,
                });
            }
            if workflow.load.recording().is_some() {
                let own = parts.iter_mut().filter_map(|(_, all)| all.last_mut());
                settle(own.collect(), evidence.iter().map(|it| it.planned).sum());
            }
            let own = parts.iter().filter_map(|(_, all)| all.last()).flat_map(|it| &it.gaps);
            gaps.extend(own.filter_map(|(gap, _)| self.visible_gap(gap, name_of)));
            let own = parts.iter_mut().filter_map(|(part, all)| Some((*part, all.last_mut()?)));
            self.explain_shortage(job, index, own.collect());
        }
        let (copies, cause) = left_out(&self.plan, job);
        let views = self.plan.workflows.iter().enumerate().map(|(index, workflow)| {
            let mut whole =
                Account::unsent(workflow.load.due_in_all(&Slice::whole()) * copies, cause);
            parts.iter().for_each(|(_, accounts): &(_, Vec<LoadAccount>)| {
                whole.add(&accounts[index].account)
            });
            AccountView::new(&self.plan, workflow, &whole)
        });
        Accounts { views: views.collect(), gaps: self.with_stalls(gaps), parts }
    }

    fn evidence<'a>(
        &self,
        job: &Job,
        part: &EndedPart<'_>,
        (workflow, index): (&Workflow, WorkflowIndex),
        attempts: &'a [(AttemptId, AttemptTotals)],
    ) -> Evidence<'a> {
        let (load, slice) = (&workflow.load, &part.target.slice);
        let inherited = part.target.continues.as_ref().map(|(_, all)| all.as_slice());
        let mut rest = self.cause_of_rest(part.index, index, part.end);
        if rest == LoadCause::Unexplained && load.cores_max(slice) == 0 {
            rest = LoadCause::TooFewVus;
        } else if rest == LoadCause::Unexplained && inherited.is_some() && attempts.is_empty() {
            rest = LoadCause::DatacenterLost; // Its time was over before it had cores.
        }
        // The load that was due before a part took over.
        let before = |all: &[Inherited]| match all.get(usize::from(index.0)) {
            None | Some(Inherited::Waiting) => 0,
            Some(Inherited::Running { at, .. }) => load.due_before(slice, *at),
            Some(Inherited::Ended { .. }) => load.due_in_all(slice),
        };
        let until =
            job.successor(part.index).map_or(load.due_in_all(slice), |(_, all)| before(all));
        let key = |id: AttemptId| (id.shard.shard.0, id.number.0);
        Evidence {
            counting: counting(workflow),
            planned: until.saturating_sub(inherited.map_or(0, before)),
            attempts: attempts.iter().map(|(id, it)| (key(*id), it)).collect::<BTreeMap<_, _>>(),
            interruptions: part.gaps(index).map(interruption).collect(),
            rest,
        }
    }

    /// If a workflow's iterations were drawn, sets the planned load of each part to what it has
    /// drawn or left over. Returns the iterations that count as dropped in each.
    fn share_out(
        &self,
        parts: &[EndedPart<'_>],
        workflow: WorkflowIndex,
        evidence: &mut [Evidence<'_>],
    ) -> Vec<Option<(u64, Vec<SeriesKey>)>> {
        let mut dropped = vec![None; parts.len()];
        let is_own = |it: &Stock| it.is_of_iterations() && it.readers == [workflow];
        let stocks = Stock::of(&self.plan);
        let Some(stock) = stocks.iter().position(is_own) else { return dropped };
        let report = |at: usize| self.report(usize::from(parts[at].index.0));
        // A leader of an earlier release ignores the work pools of a part that has moved to it.
        let share = parts.first().and_then(|part| part.target.stocks.get(stock));
        let Some(share) = share.filter(|_| report(0).is_none_or(|it| !it.stocks.is_empty())) else {
            return dropped;
        };
        let together = if share.is_shared { parts.len() } else { 1 };
        for first in (0..parts.len()).step_by(together) {
            let group = first..first + together;
            let all = &mut evidence[group.clone()];
            let mut rest: u64 = all.iter().map(|it| it.planned).sum();
            for one in all.iter_mut() {
                one.planned = Account::explained(one);
                rest = rest.saturating_sub(one.planned);
            }
            let free = |at: usize| Some(report(at)?.stocks.get(stock)?.free);
            let is_known = |at: &usize| {
                !parts[*at].end.is_missing && evidence[*at].rest != LoadCause::MetricsLost
            };
            let keeper = group.clone().find(|at| !is_known(at)).unwrap_or(first);
            let known: Vec<_> = group.clone().filter(is_known).collect();
            let leftover = leftover(&evidence[group.clone()]).or_else(|| {
                // No attempt has started, so none could say that another workflow took the rows.
                let is_empty = |(stock, _): (usize, &Stock)| {
                    group.clone().all(|at| {
                        report(at)
                            .and_then(|it| it.stocks.get(stock))
                            .is_some_and(|it| it.free == 0)
                    })
                };
                let mut rows = stocks
                    .iter()
                    .enumerate()
                    .filter(|(_, it)| !it.is_of_iterations() && it.readers.contains(&workflow));
                rows.any(is_empty)
                    .then(|| Leftover { cause: LoadCause::RowsUsedUp, counters: Vec::new() })
            });
            let shares = known.into_iter().map(|at| (at, free(at).unwrap_or(0)));
            for (at, most) in shares.chain([(keeper, u64::MAX)]) {
                let (own, one) = (most.min(rest), &mut evidence[at]);
                (one.planned, rest) = (one.planned + own, rest - own);
                let is_completed =
                    matches!(one.rest, LoadCause::Unexplained | LoadCause::TooFewVus);
                if is_completed || dropped[at].is_some() {
                    let Some(Leftover { cause, counters }) = &leftover else { continue };
                    one.rest = *cause;
                    dropped[at].get_or_insert_with(|| (0, counters.clone())).0 += own;
                }
            }
        }
        dropped
    }

    /// The gaps of a running job, with the leaders' estimates.
    pub(super) fn live_gaps(&self, job: &Job, name_of: &impl Fn(NodeId) -> String) -> Vec<GapView> {
        self.with_stalls(
            self.gaps(job).iter().filter_map(|gap| self.visible_gap(gap, name_of)).collect(),
        )
    }

    /// `None` for a handover that lost nothing, and for a loss after the end of the load.
    fn visible_gap(&self, gap: &Gap, name_of: &impl Fn(NodeId) -> String) -> Option<GapView> {
        let vus = self.plan.workflow(gap.shard.workflow).map_or(0, |it| it.load.vus_max());
        let is_blur = gap.cause == LoadCause::Moved
            && gap.vu_seconds < f64::from(vus) * NEGLIGIBLE_MOVE_SECONDS;
        let has_load = gap.starts > 0 || (gap.vu_seconds > 0.0 && !is_blur);
        let stood_still =
            gap.from < gap.to && !matches!(gap.cause, LoadCause::WorkerDrained | LoadCause::Moved);
        (has_load || stood_still).then(|| gap_view(&self.plan, gap, worker_of(gap, name_of)))
    }

    /// Adds the periods without a lease, which only workers report.
    fn with_stalls(&self, mut gaps: Vec<GapView>) -> Vec<GapView> {
        let stalls = self.statistics.stalls(&self.plan);
        gaps.extend(stalls.map(|gap| gap_view(&self.plan, &gap, String::new())));
        gaps.sort_by_key(|gap| gap.from_ms);
        gaps
    }

    /// Whether an attempt was lost before its last window. If only its last iterations were
    /// running, this leaves no gap.
    pub(super) fn has_lost_metrics(&self, job: &Job) -> bool {
        use LoadCause::{CoreLost, NoProgress, WorkerLost};
        let mut gaps = self.gaps(job);
        gaps.retain(|gap| matches!(gap.cause, WorkerLost | CoreLost | NoProgress));
        self.statistics.unfinished().any(|id| {
            gaps.iter().any(|gap| {
                gap.shard == id.shard && gap.stretch.is_some_and(|it| it.attempt == id.number)
            })
        })
    }

    /// The attempts that have reported and are not known to be over.
    pub(super) fn running_attempts(&self, job: &Job) -> Vec<AttemptId> {
        let gaps = self.gaps(job);
        let is_running = |id: &AttemptId| {
            let part = usize::from(id.shard.part.0);
            let closes = |gap: &Gap| {
                gap.shard == id.shard && gap.stretch.is_none_or(|it| it.attempt == id.number)
            };
            job.parts.get(part).is_some_and(|(_, end)| end.is_none())
                && self.parts.get(part).is_some_and(|known| known.runs(id.shard.workflow))
                && !gaps.iter().any(|gap| closes(gap) && self.statistics.precedes(*id, gap))
        };
        self.statistics.unfinished().filter(is_running).collect()
    }

    /// Cause of a workflow's missing load that no attempt or gap explains.
    fn cause_of_rest(&self, part: PartIndex, workflow: WorkflowIndex, end: &PartEnd) -> LoadCause {
        if end.is_missing {
            return match self.plan.run.best_effort {
                Some(_) => LoadCause::BestEffort,
                None => LoadCause::DatacenterLost,
            };
        }
        if self.cut_short.is_some() || !self.statistics.is_complete(&end.attempts) {
            return LoadCause::MetricsLost;
        }
        let report = self.report(usize::from(part.0));
        let status = match report.and_then(|it| it.workflows.get(usize::from(workflow.0))) {
            Some(known) if let WorkflowState::Ended(status) = &known.state => status,
            Some(_) | None => &end.status,
        };
        match status {
            EndStatus::Completed => LoadCause::Unexplained,
            EndStatus::Cancelled { .. } => LoadCause::Cancelled,
            EndStatus::TimedOut => LoadCause::Deadline,
            EndStatus::Skipped { .. } => LoadCause::WorkflowSkipped,
            EndStatus::Failed { cause } => match cause {
                FailureCause::Threshold { .. } | FailureCause::Test { .. } => LoadCause::Aborted,
                FailureCause::Context { .. } => LoadCause::WorkflowSkipped,
                FailureCause::Placement { .. } | FailureCause::Poison { .. } => {
                    LoadCause::NotPlaced
                }
                FailureCause::Lost { .. } => LoadCause::DatacenterLost,
            },
        }
    }
}

/// Why shared iterations are left although their workflow has completed everywhere. If time ran out
/// after a loss, the loss is the cause.
fn leftover(parts: &[Evidence<'_>]) -> Option<Leftover> {
    let told = parts.iter().flat_map(|it| it.attempts.values()).filter_map(|it| it.leftover());
    let weak = [LoadCause::VuStopped, LoadCause::VuFailed, LoadCause::MaxDuration];
    let told = told.max_by_key(|it| {
        let rank = weak.iter().position(|cause| *cause == it.cause).unwrap_or(weak.len());
        (it.cause == LoadCause::RowsUsedUp, rank)
    });
    let causes = || parts.iter().flat_map(|it| &it.interruptions).map(|gap| gap.cause);
    let is_handover =
        |cause: &LoadCause| matches!(cause, LoadCause::Moved | LoadCause::WorkerDrained);
    let lost = parts.iter().map(|it| it.rest).find(|cause| cause.hides_requests());
    let loss = causes().find(|cause| !is_handover(cause)).or(lost);
    let cause = match told.map(|it| it.cause) {
        Some(LoadCause::MaxDuration) => loss.unwrap_or(LoadCause::MaxDuration),
        Some(cause) => cause,
        None => loss.or_else(|| causes().next())?,
    };
    Some(Leftover { cause, counters: told.map(|it| it.counters.clone()).unwrap_or_default() })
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

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a positive time")]
fn interruption(gap: &Gap) -> Interruption {
    Interruption {
        cause: gap.cause,
        stretch: gap.stretch.map(|it| ((gap.shard.shard.0, it.attempt.0), it.begins_at, it.until)),
        estimate: gap.starts + (gap.vu_seconds * 1e6).round() as u64,
        scale: gap.stretch.map_or(1.0, |it| it.scale),
    }
}
