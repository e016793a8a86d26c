//! Keeps the datacenters of a job in step: their starts, their deadlines, and their work pools.
//!
//! A *part* is the share of a job that runs in one datacenter. A *work pool* holds shared
//! iterations or unique rows, called *numbers*. An *order* tells a part which numbers arrive, and
//! whether to give (*cede*) some to another part. A part that was *given up* has ended without a
//! final report.

use std::time::Duration;

use hyperscale_model::{JobId, NodeId, PartId, PartIndex, Time, WorkflowIndex};
use hyperscale_wire::{GateToManager, WorkflowState};

use crate::Gate;
use crate::owner::OwnedJob;
use crate::state::Job;

/// What the leader of one part must know about the other parts.
struct SyncUpdate {
    part: PartId,
    leader: NodeId,
    messages: Vec<GateToManager>,
}

impl OwnedJob {
    /// The prepared workflows of a part that need not wait any longer. They wait for cores,
    /// workers, and `setup()` elsewhere, but not for a datacenter that is silent.
    fn startable_workflows(
        &self,
        job: &Job,
        part: PartIndex,
        is_silent: impl Fn(PartIndex) -> bool,
    ) -> Vec<WorkflowIndex> {
        let is_startable = |index: &usize| self.may_start_workflow(job, part, *index, &is_silent);
        let indexes = (0..self.plan.workflows.len()).filter(is_startable);
        indexes.filter_map(|index| u16::try_from(index).ok().map(WorkflowIndex)).collect()
    }

    fn may_start_workflow(
        &self,
        job: &Job,
        part: PartIndex,
        index: usize,
        is_silent: impl Fn(PartIndex) -> bool,
    ) -> bool {
        let report_of = |part: PartIndex| self.report(usize::from(part.0))?.workflows.get(index);
        if !report_of(part).is_some_and(|workflow| workflow.is_prepared) {
            return false;
        }

        let mut awaited = job.latest_parts().filter(|part| job.is_open(*part) && !is_silent(*part));
        let are_all_ready = awaited.all(|part| {
            report_of(part).is_some_and(|workflow| {
                workflow.is_prepared || matches!(workflow.state, WorkflowState::Ended(_))
            })
        });
        are_all_ready
            || job.latest_parts().filter_map(report_of).any(|workflow| workflow.started.is_some())
    }
}

impl Gate {
    /// Sends each part what it must know of the others: at once if that has changed, and again
    /// after each `resend`.
    pub(super) fn sync_datacenters(&mut self, now: Time, job: JobId) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        if state.parts.len() < 2 || !state.has_open_parts() || state.is_cleaning_up() {
            return;
        }
        let updates: Vec<_> = state
            .latest_parts()
            .filter_map(|part| self.sync_update(now, PartId { job, part }, state))
            .collect();

        let resend = self.config.resend;
        for SyncUpdate { part, leader, messages } in updates {
            let Some(progress) = self.part_progress_mut(part) else { continue };
            if progress.sync_messages != messages || now >= progress.synced_at + resend {
                progress.synced_at = now;
                progress.sync_messages.clone_from(&messages);
                for message in messages {
                    self.send(leader, message);
                }
            }
        }
    }

    /// The current update for a part; `None` if it has not reported, or its leader is unreachable.
    fn sync_update(&self, now: Time, part: PartId, state: &Job) -> Option<SyncUpdate> {
        let datacenter = |part: PartIndex| &state.parts[usize::from(part.0)].0.datacenter;
        let is_silent = |part| self.datacenters.silence(now, datacenter(part)).is_some();
        let index = part.part;
        let owned = self.owned_jobs.get(&part.job)?;
        let report = owned.report(usize::from(index.0))?;
        let leader = self.datacenters.leader_of(datacenter(index))?;
        let fence = state.fence;
        let mut messages = Vec::new();

        // A part that has ended normally still gets orders, since it may have numbers to cede.
        let orders = owned.pool_orders(state, index, is_silent);
        if !orders.is_empty() && !state.is_given_up(index) {
            messages.push(GateToManager::SupplyPart { part, fence, orders });
        }

        // An extension of the deadline applies to all parts, so that none times out while it waits
        // for another.
        let extended_by = owned.deadline() - owned.plan.run.deadline;
        // A part grants extensions itself, and `report.extended_by` confirms the one that it got
        // from this gate.
        let own_extension: Duration =
            report.scheduling.deadline_extensions.iter().map(|extension| extension.by).sum();
        let lacks_extension = own_extension.max(report.extended_by) < extended_by;

        let start = owned.startable_workflows(state, index, is_silent);
        if state.is_open(index) && (!start.is_empty() || lacks_extension) {
            // A near datacenter waits until the message has reached the farthest one.
            let latency = |part| self.datacenters.one_way_latency(datacenter(part));
            let farthest = state.latest_parts().map(latency).max().unwrap_or_default();
            let start_in = farthest.saturating_sub(latency(index));
            messages.push(GateToManager::AlignPart { part, fence, start, start_in, extended_by });
        }
        Some(SyncUpdate { part, leader, messages })
    }
}
