//! The effect of each entry, and the rules for conflicting ones.
//!
//! `apply` is total and deterministic: an entry that no longer fits is committed without effect. It
//! does not depend on the time or on workers; leaders use both to decide what to propose.
//!
//! The functions for single entries return `None` if the entry no longer fits.
//!
//! *Work pools* hold the shared iterations and unique data rows of a part. Attempts lease that work
//! as *draws*, and a datacenter can *cede* some to another. A *slice* is a share of the load or of
//! the rows. A *context* holds the values that workflows have published for their dependents.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, EndStatus, Fence, NodeId, PartId, ShardId, ShardIndex, WallTime, WorkflowIndex,
    extension_after,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Context, Pauses, Steering};
use hyperscale_wire::{InheritedProgress, StopMode, StopReason, Tenant};

use super::{
    Attempt, Entry, ExtensionGrant, Origin, Part, PauseReceipt, Placement, Shard, State, WorkPool,
    Workflow, first_attempt, number_of, shard_id,
};

/// Forgotten parts that are remembered, so that a late offer does not bring one back.
const TOMBSTONES_MAX: usize = 10_000;

/// A part that continues another one numbers its iterations as if this number of attempts of each
/// earlier part had preceded it.
const ATTEMPTS_PER_PART: u32 = 64;

/// Effect of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// The entry took effect.
    Changed,
    /// The entry no longer fit and had no effect.
    Ignored,
}

impl State {
    /// Applies a committed entry.
    pub fn apply(&mut self, entry: &Entry) -> Applied {
        match self.try_apply(entry) {
            Some(()) => Applied::Changed,
            None => Applied::Ignored,
        }
    }

    /// `None` if the entry no longer fits.
    fn try_apply(&mut self, entry: &Entry) -> Option<()> {
        match entry {
            Entry::LeaderStarted { epoch, lease, .. } => {
                // The epoch forms the high bits of fencing tokens, and rises when this ledger
                // replaces a lost one. A new leader waits out `lease_max` before it gives up silent
                // workers.
                self.epoch = self.epoch.max(*epoch);
                self.lease_max = self.lease_max.max(*lease);
                Some(())
            }

            // Parts.
            Entry::PartAccepted { part, fence, gate, tenant, .. } => {
                require(!self.forgotten.contains(part))?;
                if let Some(known) = self.parts.get_mut(part) {
                    return known.change_owner(*fence, *gate, tenant);
                }
                self.parts.insert(*part, Part::from_acceptance(entry)?);
                Some(())
            }
            Entry::PartStarted { part, at } => set_once(&mut self.live_part(*part)?.started, *at),
            Entry::PartSteered { part, steering, at } => {
                self.live_part(*part)?.steer(steering, *at)
            }
            Entry::PauseReceived { part, receipt } => self.live_part(*part)?.note_receipt(receipt),
            Entry::PartResumed { part, at } => self.live_part(*part)?.resume_for_cleanup(*at),
            Entry::DeadlineExtended { part, earlier, grant } => {
                self.live_part(*part)?.extend_deadline(*earlier, *grant)
            }
            Entry::DeadlineAligned { part, by } => self.live_part(*part)?.align_deadline(*by),
            Entry::StopAsked { part, reason, mode, ends_by } => {
                self.live_part(*part)?.request_stop(reason, *mode, *ends_by)
            }
            Entry::PartEnded { part, status } => self.live_part(*part)?.end(status),
            Entry::PartForgotten { part } => self.forget_part(*part),

            // Workflows.
            Entry::WorkflowPlaced { part, workflow, shards, context } => {
                self.place_workflow(*part, *workflow, shards, context)
            }
            Entry::WorkflowStarted { part, workflow, at } => {
                self.live_workflow(*part, *workflow)?.start(*at)
            }
            Entry::WorkflowStopAsked { part, workflow, by, ends_by } => {
                self.live_workflow(*part, *workflow)?.request_stop(by, *ends_by)
            }
            Entry::WorkflowEnded { part, workflow, status, at, published } => {
                self.live_workflow(*part, *workflow)?.end(status, *at)?;
                self.live_part(*part)?.publish(*workflow, published);
                Some(())
            }
            Entry::WorkflowSettled { part, workflow, status, at, published } => {
                self.live_part(*part)?.settle_workflow(*workflow, status, *at, published)
            }

            // Attempts.
            Entry::AttemptOpened { attempt, placement, takes_over_at } => {
                self.add_attempt(*attempt, placement, *takes_over_at)
            }
            Entry::ShardSplit { after, at, into } => self.split_shard(*after, *at, into),
            Entry::AttemptStarted { attempt, at } => {
                set_once(&mut self.open_attempt(*attempt)?.started, *at)
            }
            Entry::AttemptClosed { attempt, closed } => {
                self.open_attempt(*attempt)?.closed = Some(closed.clone());
                self.free_unused_draws(*attempt);
                Some(())
            }

            // Unique rows and shared iterations.
            Entry::RowsLeased { attempt, until } => self.extend_row_lease(*attempt, *until),
            Entry::Drawn { attempt, used, count } => self.draw(*attempt, *used, *count),
            Entry::TakenBack { attempt, draws: (from, to) } => self.take_back(*attempt, *from..*to),
            Entry::Ceded { part, work_pool, to, number, count } => {
                self.work_pool_mut(*part, *work_pool)?.cede(part.part, *to, *number, *count)
            }
            Entry::Received { part, work_pool, transfer } => {
                self.work_pool_mut(*part, *work_pool)?.receive(part.part, transfer)
            }
        }
    }

    /// Replaces a part that has ended with a tombstone.
    fn forget_part(&mut self, part: PartId) -> Option<()> {
        require(self.parts.get(&part)?.ended.is_some())?;

        self.parts.remove(&part);
        self.forgotten.insert(part);
        if self.forgotten.len() > TOMBSTONES_MAX {
            self.forgotten.pop_first(); // The oldest job: IDs increase with time.
        }
        Some(())
    }

    /// Creates the shards of a workflow, each with its first attempt.
    fn place_workflow(
        &mut self,
        part: PartId,
        index: WorkflowIndex,
        placements: &[Placement],
        context: &Context,
    ) -> Option<()> {
        // A returned part is offered to another datacenter, so none of it may run here.
        let is_returned = matches!(self.live_part(part)?.stop, Some((StopReason::Returned, _)));
        require(!is_returned)?;
        require(!self.live_workflow(part, index)?.is_placed())?;
        require(placements.iter().all(|placement| self.may_use_allocation(part, placement)))?;

        let workflow = self.live_workflow(part, index)?;
        // `resumes_at` is set if the workflow continues the load of a lost datacenter. `part.part`
        // is the index of this part within its job.
        let ancestor_attempts = u32::from(part.part.0) * ATTEMPTS_PER_PART;
        let origin = workflow.resumes_at.map(|at| Origin { at, ancestor_attempts });
        let ids = (0..).map(|shard| shard_id(part, index, ShardIndex(shard)));
        workflow.context = context.clone();
        for (placement, id) in placements.iter().zip(ids.clone()) {
            // A new shard has used no rows, so its lease begins at row 0.
            workflow.shards.push(Shard::new(id, placement, 0, origin));
        }

        for id in ids.take(placements.len()) {
            self.lease_first_draws(first_attempt(id));
        }
        Some(())
    }

    /// Opens the next attempt of a shard. The previous one may only be open still if it hands its
    /// load over, at the load time `takes_over_at`.
    fn add_attempt(
        &mut self,
        id: AttemptId,
        placement: &Placement,
        takes_over_at: Option<Duration>,
    ) -> Option<()> {
        let shard = self.live_shard(id.shard)?;
        require(number_of(shard.attempts.len() + 1) == id.number)?;
        require(shard.open().is_none() || takes_over_at.is_some())?;
        require(shard.split_at.is_none())?;
        require(self.may_use_allocation(id.shard.part_id(), placement))?;

        let shard = self.live_shard(id.shard)?;
        let allocation = placement.shared_allocation.unwrap_or(id);
        let rows_from = shard.rows_end();
        if let Some(previous) = shard.attempts.last_mut() {
            previous.handed_over_at = takes_over_at;
        }
        shard.attempts.push(Attempt::new(placement, allocation, rows_from));
        self.lease_first_draws(id);
        Some(())
    }

    fn extend_row_lease(&mut self, id: AttemptId, until: u64) -> Option<()> {
        let attempt = self.open_attempt(id)?;
        require(until > attempt.lease_end())?;
        // After a handover, the following rows belong to the next attempt.
        require(attempt.handed_over_at.is_none())?;

        attempt.set_lease_end(until);
        Some(())
    }

    /// Ends the shard of the attempt `after` at the load time `at`, and appends new shards to its
    /// workflow that divide the rest of its load.
    fn split_shard(&mut self, after: AttemptId, at: Duration, into: &[Placement]) -> Option<()> {
        let part = after.shard.part_id();
        let index = after.shard.workflow;
        require(into.iter().all(|placement| self.may_use_allocation(part, placement)))?;

        let shard_count = self.live_workflow(part, index)?.shards.len();
        let first_index = u16::try_from(shard_count).ok()?;
        let end_index = u16::try_from(shard_count + into.len()).ok()?;
        let new_ids =
            (first_index..end_index).map(|shard| shard_id(part, index, ShardIndex(shard)));

        let parent = self.live_shard(after.shard)?;
        // The entry is outdated unless `after` is still the newest attempt of an unsplit shard.
        require(number_of(parent.attempts.len()) == after.number && parent.split_at.is_none())?;
        parent.split_at = Some(at);
        if let Some(open) = parent.attempts.last_mut().filter(|last| last.closed.is_none()) {
            open.handed_over_at = Some(at);
        }

        // Counting all earlier attempts keeps the new shards' iteration numbers distinct.
        let ancestor_attempts =
            parent.origin.map_or(0, |origin| origin.ancestor_attempts) + after.number.0;
        let origin = Origin { at, ancestor_attempts };
        let mut new_shards = Vec::new();
        for (placement, id) in into.iter().zip(new_ids.clone()) {
            // Skip the unique rows of this slice that the parent may have used.
            let rows_from = parent.rows_end_of(&placement.slice);
            new_shards.push(Shard::new(id, placement, rows_from, Some(origin)));
        }

        self.live_workflow(part, index)?.shards.extend(new_shards);
        for id in new_ids {
            self.lease_first_draws(first_attempt(id));
        }
        Some(())
    }

    /// Whether a placement takes free cores, or may share those that it refers to: with its own
    /// part, or with other jobs if all of them allow that.
    fn may_use_allocation(&self, part: PartId, placement: &Placement) -> bool {
        let Some(allocation) = placement.shared_allocation else { return true };
        let holders = || {
            self.open_attempts().filter(move |(_, attempt)| {
                attempt.allocation == allocation
                    && attempt.worker == placement.worker
                    && attempt.incarnation == placement.incarnation
                    && attempt.cores == placement.cores
            })
        };

        // An allocation without holders no longer exists, and its cores may belong to others.
        let all_allow_sharing =
            placement.portion.is_some() && holders().all(|(_, holder)| holder.portion.is_some());
        holders().any(|(id, _)| all_allow_sharing || id.shard.part_id() == part)
    }

    /// The part, unless it has ended. The following lookups likewise skip all that has ended.
    fn live_part(&mut self, part: PartId) -> Option<&mut Part> {
        self.parts.get_mut(&part).filter(|part| part.ended.is_none())
    }

    fn live_workflow(&mut self, part: PartId, workflow: WorkflowIndex) -> Option<&mut Workflow> {
        let workflows = &mut self.live_part(part)?.workflows;
        workflows.get_mut(usize::from(workflow.0)).filter(|workflow| workflow.ended.is_none())
    }

    fn live_shard(&mut self, id: ShardId) -> Option<&mut Shard> {
        let workflow = self.live_workflow(id.part_id(), id.workflow)?;
        workflow.shards.get_mut(usize::from(id.shard.0))
    }

    fn open_attempt(&mut self, id: AttemptId) -> Option<&mut Attempt> {
        let index = usize::try_from(id.number.0.checked_sub(1)?).ok()?;
        self.live_shard(id.shard)?
            .attempts
            .get_mut(index)
            .filter(|attempt| attempt.closed.is_none())
    }
}

impl Part {
    /// Creates the part that an [`Entry::PartAccepted`] describes; `None` for any other entry.
    fn from_acceptance(entry: &Entry) -> Option<Self> {
        let Entry::PartAccepted {
            part: _,
            fence,
            gate,
            plan,
            workflows,
            slice,
            rows,
            is_shared,
            window,
            tenant,
            terms,
            resumes,
        } = entry
        else {
            return None;
        };

        let mut part = Self {
            fence: *fence,
            gate: *gate,
            plan: *plan,
            slice: slice.clone(),
            rows: rows.clone(),
            is_shared: *is_shared,
            window: *window,
            started: None,
            stop: None,
            ends_by: None,
            steering: Steering::default(),
            pauses: Pauses::default(),
            pause_versions: Vec::new(),
            pause_receipt: PauseReceipt::default(),
            load_version: 0,
            workflows: vec![Workflow::default(); usize::from(*workflows)],
            context: Context::default(),
            ended: None,
            tenant: tenant.clone(),
            grants: Vec::new(),
            extended_by: Duration::ZERO,
            work_pools: terms.work_pools.iter().map(WorkPool::from).collect(),
            start_wait: terms.start_wait,
            may_move: terms.may_move,
            is_successor: false,
        };

        // `resumes` is set if the part continues the load of a datacenter that was given up.
        if let Some((started, progress)) = resumes {
            part.inherit(*started, progress);
        }
        Some(part)
    }

    fn change_owner(&mut self, fence: Fence, gate: NodeId, tenant: &Tenant) -> Option<()> {
        require(fence >= self.fence)?;

        self.fence = fence;
        self.gate = gate;
        self.tenant = tenant.clone();
        Some(())
    }

    fn steer(&mut self, steering: &Steering, at: Duration) -> Option<()> {
        require(steering.version > self.steering.version && self.stop.is_none())?;

        self.load_version += 1;
        if steering.is_paused && !self.steering.is_paused {
            self.pauses.pause(at);
            let earlier_pauses = self.pauses.iter().count() - 1;
            self.pause_versions.resize(earlier_pauses, self.load_version);
            self.pause_versions.push(self.load_version);
        } else if !steering.is_paused && self.steering.is_paused {
            self.pauses.resume(at);
        }

        self.steering = steering.clone();
        Some(())
    }

    fn note_receipt(&mut self, receipt: &PauseReceipt) -> Option<()> {
        require(receipt.version > self.pause_receipt.version)?;

        self.pause_receipt = receipt.clone();
        Some(())
    }

    fn resume_for_cleanup(&mut self, at: Duration) -> Option<()> {
        require(self.stop.is_some() && self.steering.is_paused)?;

        self.load_version += 1;
        self.steering.is_paused = false;
        self.pauses.resume(at);
        Some(())
    }

    /// Adds an extension after `earlier` ones. That number makes a duplicate entry harmless.
    fn extend_deadline(&mut self, earlier: u32, grant: ExtensionGrant) -> Option<()> {
        let has_extension_left = extension_after(earlier).is_some();
        require(self.stop.is_none() && has_extension_left)?;
        require(u32::try_from(self.grants.len()) == Ok(earlier))?;

        self.grants.push(grant);
        Some(())
    }

    fn align_deadline(&mut self, extended_by: Duration) -> Option<()> {
        require(extended_by > self.extended_by)?;

        self.extended_by = extended_by;
        Some(())
    }

    /// Records a stop. The first reason and deadline stay, and the strictest mode wins.
    fn request_stop(
        &mut self,
        reason: &StopReason,
        mode: StopMode,
        ends_by: Duration,
    ) -> Option<()> {
        // A part can move to another datacenter only if none of its load has run here.
        if *reason == StopReason::Returned {
            require(!self.has_placed_workflows() && self.stop.is_none())?;
        }

        self.ends_by.get_or_insert(ends_by);
        match &mut self.stop {
            Some((_, current_mode)) if *current_mode >= mode => return None,
            Some((_, current_mode)) => *current_mode = mode,
            None => self.stop = Some((reason.clone(), mode)),
        }
        Some(())
    }

    fn end(&mut self, status: &EndStatus) -> Option<()> {
        require(self.workflows.iter().all(|workflow| workflow.ended.is_some()))?;

        self.ended = Some(status.clone());
        Some(())
    }

    /// Records the status and the values of a workflow over all datacenters that share its load.
    fn settle_workflow(
        &mut self,
        index: WorkflowIndex,
        status: &EndStatus,
        at: Duration,
        published: &BTreeMap<String, Value>,
    ) -> Option<()> {
        let workflow = self.workflows.get_mut(usize::from(index.0))?;
        require(self.is_shared && workflow.ended.is_some() && workflow.settled.is_none())?;

        workflow.settled = Some((status.clone(), at));
        if !published.is_empty() {
            self.context.layers.insert(index, published.clone());
        }
        Some(())
    }

    /// Stores the values of a workflow that has ended here.
    fn publish(&mut self, index: WorkflowIndex, published: &BTreeMap<String, Value>) {
        // The gate needs the values if another datacenter may run the workflow's dependents.
        let is_reported = self.is_shared || self.may_move;
        if is_reported && let Some(workflow) = self.workflows.get_mut(usize::from(index.0)) {
            workflow.published.clone_from(published);
        }

        // In a shared part, dependents get the values of all datacenters from `settle_workflow`.
        if !self.is_shared && !published.is_empty() {
            self.context.layers.insert(index, published.clone());
        }
    }

    /// Takes over the timer and the progress of a part that was given up.
    fn inherit(&mut self, started: WallTime, workflows: &[InheritedProgress]) {
        self.started = Some(started);
        self.is_successor = true;

        for (inherited, index) in workflows.iter().zip((0..).map(WorkflowIndex)) {
            let Some(workflow) = self.workflows.get_mut(usize::from(index.0)) else { return };
            match inherited {
                InheritedProgress::Waiting => {}
                InheritedProgress::Running { started, at } => {
                    workflow.started = Some(*started);
                    workflow.resumes_at = Some(*at);
                }
                InheritedProgress::Ended { started, status, at, published } => {
                    workflow.started = *started;
                    workflow.ended = Some((status.clone(), *at));
                    self.publish(index, published);
                }
            }
        }
    }
}

impl Workflow {
    /// Starts the workflow together with the open attempt of each shard.
    fn start(&mut self, at: Duration) -> Option<()> {
        set_once(&mut self.started, at)?;

        for shard in &mut self.shards {
            if let Some(attempt) = shard.attempts.last_mut()
                && attempt.closed.is_none()
            {
                attempt.started = Some(at);
            }
        }
        Some(())
    }

    fn request_stop(&mut self, client: &str, ends_by: Duration) -> Option<()> {
        require(self.stopped_by.is_none())?;

        self.stopped_by = Some(client.to_owned());
        self.ends_by = Some(ends_by);
        Some(())
    }

    fn end(&mut self, status: &EndStatus, at: Duration) -> Option<()> {
        require(!self.shards.iter().any(Shard::has_open_attempts))?;

        self.ended = Some((status.clone(), at));
        Some(())
    }
}

/// States a precondition of an entry: `require(condition)?` ignores the entry if it is false.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

/// Sets a field, or ignores the entry if an earlier entry has set it.
fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    require(field.is_none())?;

    *field = Some(value);
    Some(())
}
