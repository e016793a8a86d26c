//! Invariants of jobs that share the cores of a datacenter. A *quirk* is unusual behavior that the
//! simulator gives to an attempt, such as a stall or a slow preparation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_manager::state::{Attempt, Part, State};
use hyperscale_model::{AttemptId, NodeId, OverloadState, PartId, SlowWork, Time};
use hyperscale_plan::Load;

use super::periodic::CheckContext;
use crate::host::Node;
use crate::invariant::{CheckResult, violation};
use crate::sharing::Quirk;

/// Time to recover fully from a fault.
const RECOVERY: Duration = Duration::from_secs(25);
/// Maximum time that an attempt may stall while another worker has a free core.
const STALLED_MAX: Duration = Duration::from_secs(30);
/// Maximum time that a job may wait for the cores of a paused job, whose attempts may take the full
/// stop limit to end.
const LENT_WITHIN: Duration = Duration::from_secs(45);

/// Checks the core-sharing invariants of one datacenter.
#[derive(Debug, Default)]
pub(crate) struct SharingChecker {
    /// The start of each stall of an attempt that could move.
    stalled: BTreeMap<AttemptId, Time>,
    /// The time since which each part has waited for the cores of paused parts.
    waiting: BTreeMap<PartId, Time>,
    /// Number of time extensions already checked.
    grants: BTreeMap<PartId, usize>,
    /// The allocations that were seen on a draining worker.
    draining: BTreeSet<AttemptId>,
}

impl SharingChecker {
    /// Checks the core limits of the client and of each job, and then the rules below.
    pub(crate) fn check(&mut self, context: &CheckContext<'_>) -> CheckResult {
        let held = cores_of(context.state.open_attempts().map(|(_, attempt)| attempt));
        if let Some(max) = context.sharing.cores_max.filter(|max| held > *max) {
            return Err(violation!(
                CoreLimits,
                "the client holds {held} cores, and may hold {max}"
            ));
        }

        // Unlike the client's quota, a job's own limit lets a replacement start beside the cores
        // that a drain is emptying.
        self.record_drains(context);
        let replaced: BTreeSet<AttemptId> =
            self.draining.iter().copied().filter(|id| is_replaced(context.state, *id)).collect();
        let counts = |(_, attempt): &(AttemptId, &Attempt)| !replaced.contains(&attempt.allocation);

        for (&id, part) in &context.state.parts {
            let held = cores_held(context.state.open_attempts_of(id).filter(counts));
            if let Some(max) =
                (context.plans)(id.job).and_then(|plan| plan.run.cores).filter(|max| held > *max)
            {
                return Err(violation!(CoreLimits, "{id} holds {held} cores, and asked for {max}"));
            }
            self.check_grants(context, id, part)?;
        }

        self.check_paused(context)?;
        self.check_workers(context)
    }

    fn record_drains(&mut self, context: &CheckContext<'_>) {
        for host in &context.workers {
            if host.worker().is_some_and(|worker| worker.is_draining()) {
                let attempts = context.state.open_attempts().map(|(_, attempt)| attempt);
                let own = attempts.filter(|attempt| attempt.worker == host.id);
                self.draining.extend(own.map(|attempt| attempt.allocation));
            }
        }
    }

    /// Checks each new extension of a part's deadline. A workflow gets no time for starting its VUs
    /// if none of its attempts shows progress.
    fn check_grants(&mut self, context: &CheckContext<'_>, id: PartId, part: &Part) -> CheckResult {
        let known = self.grants.entry(id).or_default();
        let new = part.grants.iter().skip(*known);
        *known = part.grants.len().max(*known);

        for grant in new.filter(|grant| grant.work == SlowWork::Vus && context.has_recovered()) {
            let attempts = context.state.open_attempts_of(id).map(|(attempt, _)| attempt);
            let mut own =
                attempts.filter(|attempt| attempt.shard.workflow == grant.workflow).peekable();
            let is_silent = |attempt| {
                matches!(
                    context.quirks.of(attempt),
                    Some(Quirk::Slow { shows_progress: false, .. })
                )
            };
            if own.peek().is_some() && own.all(is_silent) {
                return Err(violation!(
                    ExtensionsEarned,
                    "{id} got more time for work without progress"
                ));
            }
        }
        Ok(())
    }

    /// Checks that no job waits for long while all allocated cores belong to paused jobs.
    fn check_paused(&mut self, context: &CheckContext<'_>) -> CheckResult {
        let mut open = context.state.open_attempts().peekable();
        let are_all_paused = context.has_recovered()
            && open.peek().is_some()
            && open.all(|(id, attempt)| context.can_release_cores(id, attempt));
        let waits = |id: &PartId, part: &Part| are_all_paused && context.waits_for_cores(*id, part);

        self.waiting
            .retain(|id, _| context.state.parts.get(id).is_some_and(|part| waits(id, part)));
        for (id, _) in context.state.parts.iter().filter(|(id, part)| waits(id, part)) {
            let since = *self.waiting.entry(*id).or_insert(context.now);
            if context.now > since + LENT_WITHIN {
                return Err(violation!(
                    PausedCoresFreed,
                    "{id} has waited since {since} for the cores of paused jobs"
                ));
            }
        }
        Ok(())
    }

    /// Checks that workers keep their leases under an overloaded leader, and that a stalled attempt
    /// is given up if another worker has a free core.
    fn check_workers(&mut self, context: &CheckContext<'_>) -> CheckResult {
        if !context.has_recovered() {
            self.stalled.clear();
            return Ok(());
        }

        let mut stalled = BTreeMap::new();
        for host in &context.workers {
            let Some(Node::Worker { worker, engine }) = &host.node else { continue };
            let now = host.clock.local(context.now);
            // The scenario sets when the managers are overloaded. Only a worker with unfinished
            // attempts needs its lease, which is the permission to send load.
            if context.sharing.overload_at(context.now) > OverloadState::Healthy
                && worker.active().next().is_some()
                && !worker.holds_lease(now)
            {
                return Err(violation!(
                    LeasesUnderOverload,
                    "an overloaded leader has let the lease of {} end",
                    host.id
                ));
            }

            for id in engine
                .stalled(now)
                .filter(|id| context.may_move(*id) && context.has_free_core_outside(host.id))
            {
                let since = self.stalled.get(&id).copied().unwrap_or(context.now);
                if context.now > since + STALLED_MAX {
                    return Err(violation!(
                        StallsMoved,
                        "{id} has made no progress since {since}, but is still running"
                    ));
                }
                stalled.insert(id, since);
            }
        }

        // An attempt that runs again, or cannot move at the moment, starts its time anew.
        self.stalled = stalled;
        Ok(())
    }
}

impl CheckContext<'_> {
    fn has_recovered(&self) -> bool {
        self.now > self.excused_until.all + RECOVERY
    }

    fn load_of(&self, id: AttemptId) -> Option<&Load> {
        Some(&(self.plans)(id.shard.job)?.workflow(id.shard.workflow)?.load)
    }

    /// Whether a leader may move an attempt to other cores. A load that runs only once must stay.
    fn may_move(&self, id: AttemptId) -> bool {
        self.load_of(id).is_some_and(|load| !matches!(load, Load::Once { .. }))
    }

    /// Whether an attempt is paused, and able to give its cores to another job.
    fn can_release_cores(&self, id: AttemptId, attempt: &Attempt) -> bool {
        let part = self.state.parts.get(&id.shard.part_id());
        let is_paused = part.is_some_and(|part| part.steering.is_paused && part.stop.is_none());
        let is_stalled = matches!(self.quirks.of(id), Some(Quirk::Stalls { .. }));
        is_paused && attempt.started.is_some() && self.may_move(id) && !is_stalled
    }

    /// Whether only cores keep a part from starting. A job that requests a number of workers may
    /// be waiting for those instead.
    fn waits_for_cores(&self, id: PartId, part: &Part) -> bool {
        let plan = (self.plans)(id.job).filter(|plan| plan.run.workers.is_none());
        let first = plan.and_then(|plan| plan.workflows.first());
        let is_unplaced = part
            .workflows
            .iter()
            .all(|workflow| workflow.shards.is_empty() && workflow.ended.is_none());
        let is_due = part.started.is_some() && part.stop.is_none() && !part.steering.is_paused;
        is_unplaced && is_due && first.is_some_and(|workflow| workflow.after.is_nothing())
    }

    fn has_free_core_outside(&self, node: NodeId) -> bool {
        let others = self.workers.iter().filter(|host| host.id != node);
        others
            .filter_map(|host| host.worker())
            .any(|worker| worker.free_cores() > 0 && !worker.is_draining())
    }
}

/// Whether only one part uses an allocation, and has begun to continue that load on other cores.
///
/// In a drain, attempts that share cores hand over one by one, as their iterations end. The first
/// needs the new cores while the others are still on the old ones, or its load would pause.
fn is_replaced(state: &State, allocation: AttemptId) -> bool {
    let mut holders = state.open_attempts().filter(|(_, open)| open.allocation == allocation);
    let Some((first, _)) = holders.next() else { return false };
    if holders.any(|(other, _)| other.shard.part_id() != first.shard.part_id()) {
        return false;
    }

    let part = state.parts.get(&first.shard.part_id());
    let workflows = part.into_iter().flat_map(|part| &part.workflows);
    workflows.flat_map(|workflow| &workflow.shards).any(|shard| {
        let allocations = shard.attempts.iter().map(|attempt| attempt.allocation);
        allocations.skip_while(|used| *used != allocation).any(|later| later != allocation)
    })
}

/// The cores of these attempts, without those that hand over.
pub(super) fn cores_held<'a>(attempts: impl Iterator<Item = (AttemptId, &'a Attempt)>) -> u32 {
    cores_of(
        attempts.map(|(_, attempt)| attempt).filter(|attempt| attempt.handed_over_at.is_none()),
    )
}

pub(super) fn cores_of<'a>(attempts: impl Iterator<Item = &'a Attempt>) -> u32 {
    // Attempts with the same allocation share their cores, which count once.
    let by_allocation: BTreeMap<_, _> =
        attempts.map(|attempt| (attempt.allocation, attempt.cores)).collect();
    by_allocation.values().sum()
}
