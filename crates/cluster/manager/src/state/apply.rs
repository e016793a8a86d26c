//! The effect of each entry, and the rules for conflicting ones.
//!
//! `apply` is total and deterministic: an entry that no longer fits is committed without effect. It
//! does not depend on the time or on workers; leaders use both to decide what to propose.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, PartId, ShardId, ShardIndex, WallTime, WorkflowIndex, extension_after,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Context, Pauses, Steering};
use hyperscale_wire::{Inherited, StopReason};

use super::{
    Attempt, Entry, Origin, Part, Placement, Shard, State, WorkPool, Workflow, number_of, shard_id,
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
                self.epoch = self.epoch.max(*epoch);
                self.lease_max = self.lease_max.max(*lease);
            }
            Entry::PartAccepted {
                part,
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
            } => {
                if self.forgotten.contains(part) {
                    return None;
                }
                let is_new = !self.parts.contains_key(part);
                let known = self.parts.entry(*part).or_insert_with(|| Part {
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
                    turn: 0,
                    workflows: vec![Workflow::default(); usize::from(*workflows)],
                    context: Context::default(),
                    ended: None,
                    tenant: tenant.clone(),
                    grants: Vec::new(),
                    extended_by: Duration::ZERO,
                    stocks: terms.stocks.iter().map(WorkPool::from).collect(),
                    start_wait: terms.start_wait,
                    may_move: terms.may_move,
                });
                if let Some((started, workflows)) = resumes.as_ref().filter(|_| is_new) {
                    known.inherit(*started, workflows);
                }
                if *fence < known.fence {
                    return None;
                }
                (known.fence, known.gate, known.tenant) = (*fence, *gate, tenant.clone());
            }
            Entry::PartStarted { part, at } => {
                let part = self.live(*part)?;
                part.started.is_none().then_some(())?;
                part.started = Some(*at);
            }
            Entry::WorkflowPlaced { part, workflow, shards, context } => {
                let index = *workflow;
                let part_state = self.live(*part)?;
                let is_returned = matches!(part_state.stop, Some((StopReason::Returned, _)));
                (!is_returned).then_some(())?;
                let workflow = self.live_workflow(*part, index)?;
                workflow.shards.is_empty().then_some(())?;
                shards
                    .iter()
                    .all(|placement| self.may_use_allocation(*part, placement))
                    .then_some(())?;
                let workflow = self.live_workflow(*part, index)?;
                workflow.context = context.clone();
                let forerunners = u32::from(part.part.0) * ATTEMPTS_PER_PART;
                let origin = workflow.resumes_at.map(|at| Origin { at, forerunners });
                let ids = || (0..).map(|shard| shard_id(*part, index, ShardIndex(shard)));
                let new = shards.iter().zip(ids()).map(|(it, id)| Shard::new(id, it, 0, origin));
                workflow.shards = new.collect();
                for shard in ids().take(shards.len()) {
                    self.lease_first_draws(AttemptId { shard, number: number_of(1) });
                }
            }
            Entry::WorkflowStarted { part, workflow, at } => {
                let workflow = self.live_workflow(*part, *workflow)?;
                workflow.started.is_none().then_some(())?;
                workflow.started = Some(*at);
                for shard in &mut workflow.shards {
                    let newest = shard.attempts.last_mut().filter(|a| a.closed.is_none());
                    if let Some(attempt) = newest {
                        attempt.started = Some(*at);
                    }
                }
            }
            Entry::AttemptOpened { attempt, placement, takes_over_at } => {
                let shard = self.live_shard(attempt.shard)?;
                let is_next = number_of(shard.attempts.len() + 1) == attempt.number;
                let is_free = shard.open().is_none() || takes_over_at.is_some();
                (is_next && is_free && shard.split_at.is_none()).then_some(())?;
                self.may_use_allocation(attempt.shard.part_id(), placement).then_some(())?;
                let seat = placement.shared_allocation.unwrap_or(*attempt);
                let shard = self.live_shard(attempt.shard)?;
                let rows_from = shard.rows_end();
                if let Some(previous) = shard.attempts.last_mut() {
                    previous.relieved_at = *takes_over_at;
                }
                shard.attempts.push(Attempt::new(placement, seat, rows_from));
                self.lease_first_draws(*attempt);
            }
            Entry::ShardSplit { after, at, into } => self.split(*after, *at, into)?,
            Entry::DeadlineExtended { part, earlier, grant } => {
                let part = self.live(*part).filter(|part| part.stop.is_none())?;
                extension_after(*earlier)?;
                (u32::try_from(part.grants.len()) == Ok(*earlier)).then_some(())?;
                part.grants.push(*grant);
            }
            Entry::AttemptStarted { attempt, at } => {
                let attempt = self.open_attempt(*attempt)?;
                attempt.started.is_none().then_some(())?;
                attempt.started = Some(*at);
            }
            Entry::RowsLeased { attempt, until } => {
                let attempt = self.open_attempt(*attempt)?;
                (*until > attempt.rows.1 && attempt.relieved_at.is_none()).then_some(())?;
                attempt.rows.1 = *until;
            }
            Entry::Drawn { attempt, used, count } => self.draw(*attempt, *used, *count)?,
            Entry::TakenBack { attempt, draws } => self.take_back(*attempt, *draws)?,
            Entry::Ceded { part, work_pool, to, number, count } => {
                self.cede((*part, *work_pool), (*to, *number), *count)?;
            }
            Entry::Received { part, work_pool, transfer } => {
                self.receive(*part, *work_pool, transfer)?
            }
            Entry::DeadlineAligned { part, by } => {
                self.live(*part).filter(|part| part.extended_by < *by)?.extended_by = *by;
            }
            Entry::AttemptClosed { attempt, closed } => {
                self.open_attempt(*attempt)?.closed = Some(closed.clone());
                self.free_unused_draws(*attempt);
            }
            Entry::StopAsked { part, reason, mode, ends_by } => {
                let part = self.live(*part)?;
                if *reason == StopReason::Returned {
                    let has_begun = part.workflows.iter().any(|w| !w.shards.is_empty());
                    (!has_begun && part.stop.is_none()).then_some(())?;
                }
                part.ends_by.get_or_insert(*ends_by);
                match &mut part.stop {
                    // The first reason stays; the stricter mode wins.
                    Some((_, known)) if *known >= *mode => return None,
                    Some((_, known)) => *known = *mode,
                    None => part.stop = Some((reason.clone(), *mode)),
                }
            }
            Entry::WorkflowStopAsked { part, workflow, by, ends_by } => {
                let workflow = self.live_workflow(*part, *workflow)?;
                workflow.stopped_by.is_none().then_some(())?;
                (workflow.stopped_by, workflow.ends_by) = (Some(by.clone()), Some(*ends_by));
            }
            Entry::PartSteered { part, steering, at } => {
                let part = self.live(*part)?;
                let is_newer = steering.version > part.steering.version;
                (is_newer && part.stop.is_none()).then_some(())?;
                part.turn += 1;
                match (part.steering.is_paused, steering.is_paused) {
                    (false, true) => part.pauses.pause(*at),
                    (true, false) => part.pauses.resume(*at),
                    (false, false) | (true, true) => {}
                }
                part.steering = steering.clone();
            }
            Entry::PartResumed { part, at } => {
                let part = self.live(*part)?;
                (part.stop.is_some() && part.steering.is_paused).then_some(())?;
                part.turn += 1;
                part.steering.is_paused = false;
                part.pauses.resume(*at);
            }
            Entry::WorkflowEnded { part, workflow, status, at, published } => {
                let index = *workflow;
                let workflow = self.live_workflow(*part, index)?;
                workflow
                    .shards
                    .iter()
                    .all(|shard| shard.unclosed().next().is_none())
                    .then_some(())?;
                workflow.ended = Some((status.clone(), *at));
                self.live(*part)?.publish(index, published);
            }
            Entry::WorkflowSettled { part, workflow, status, at, published } => {
                let part = self.live(*part).filter(|part| part.is_shared)?;
                let index = *workflow;
                let workflow = part.workflows.get_mut(usize::from(index.0))?;
                (workflow.ended.is_some() && workflow.settled.is_none()).then_some(())?;
                workflow.settled = Some((status.clone(), *at));
                if !published.is_empty() {
                    part.context.layers.insert(index, published.clone());
                }
            }
            Entry::PartEnded { part, status } => {
                let part = self.live(*part)?;
                part.workflows.iter().all(|w| w.ended.is_some()).then_some(())?;
                part.ended = Some(status.clone());
            }
            Entry::PartForgotten { part } => {
                self.parts.get(part).filter(|part| part.ended.is_some())?;
                self.parts.remove(part);
                self.forgotten.insert(*part);
                if self.forgotten.len() > TOMBSTONES_MAX {
                    self.forgotten.pop_first(); // The oldest job: IDs increase with time.
                }
            }
        }
        Some(())
    }

    fn split(&mut self, after: AttemptId, at: Duration, into: &[Placement]) -> Option<()> {
        let (part, index) = (after.shard.part_id(), after.shard.workflow);
        into.iter().all(|placement| self.may_use_allocation(part, placement)).then_some(())?;
        let known = self.live_workflow(part, index)?.shards.len();
        let numbers = u16::try_from(known).ok()?..u16::try_from(known + into.len()).ok()?;
        let shard = self.live_shard(after.shard)?;
        (number_of(shard.attempts.len()) == after.number && shard.split_at.is_none())
            .then_some(())?;
        shard.split_at = Some(at);
        if let Some(open) = shard.attempts.last_mut().filter(|last| last.closed.is_none()) {
            open.relieved_at = Some(at);
        }
        let forerunners = shard.origin.map_or(0, |it| it.forerunners) + after.number.0;
        let new = into.iter().zip(numbers.clone()).map(|(placement, number)| {
            let (id, origin) =
                (shard_id(part, index, ShardIndex(number)), Origin { at, forerunners });
            Shard::new(id, placement, shard.rows_end_of(&placement.slice), Some(origin))
        });
        let new: Vec<Shard> = new.collect();
        self.live_workflow(part, index)?.shards.extend(new);
        for shard in numbers.map(|number| shard_id(part, index, ShardIndex(number))) {
            self.lease_first_draws(AttemptId { shard, number: number_of(1) });
        }
        Some(())
    }

    /// Whether a placement takes free cores, or may share those that it refers to: with its own
    /// part, or with other jobs if all of them allow that.
    fn may_use_allocation(&self, part: PartId, placement: &Placement) -> bool {
        let Some(seat) = placement.shared_allocation else { return true };
        let place = (seat, placement.worker, placement.incarnation, placement.cores);
        let holders = || {
            let all = self.open_attempts();
            all.filter(move |(_, it)| (it.seat, it.worker, it.incarnation, it.cores) == place)
        };
        let is_shared =
            placement.portion.is_some() && holders().all(|(_, it)| it.portion.is_some());
        holders().any(|(id, _)| is_shared || id.shard.part_id() == part)
    }

    fn live(&mut self, part: PartId) -> Option<&mut Part> {
        self.parts.get_mut(&part).filter(|part| part.ended.is_none())
    }

    fn live_workflow(&mut self, part: PartId, workflow: WorkflowIndex) -> Option<&mut Workflow> {
        let workflows = &mut self.live(part)?.workflows;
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
    /// Stores the values of a workflow that has ended here.
    fn publish(&mut self, index: WorkflowIndex, published: &BTreeMap<String, Value>) {
        let is_reported = self.is_shared || self.may_move;
        if let Some(workflow) = self.workflows.get_mut(usize::from(index.0)).filter(|_| is_reported)
        {
            workflow.published.clone_from(published);
        }
        if !self.is_shared && !published.is_empty() {
            self.context.layers.insert(index, published.clone());
        }
    }

    /// Takes over the timer and the progress of a part that was given up.
    fn inherit(&mut self, started: WallTime, workflows: &[Inherited]) {
        self.started = Some(started);
        for (inherited, index) in workflows.iter().zip((0..).map(WorkflowIndex)) {
            let Some(workflow) = self.workflows.get_mut(usize::from(index.0)) else { return };
            match inherited {
                Inherited::Waiting => {}
                Inherited::Running { started, at } => {
                    (workflow.started, workflow.resumes_at) = (Some(*started), Some(*at));
                }
                Inherited::Ended { started, status, at, published } => {
                    (workflow.started, workflow.ended) = (*started, Some((status.clone(), *at)));
                    self.publish(index, published);
                }
            }
        }
    }
}
