//! Keeps the datacenters of a job in step: their starts, their deadlines, and their work pools.

use std::time::Duration;

use hyperscale_model::{JobId, PartId, PartIndex, Time, WorkflowIndex};
use hyperscale_wire::{GateToManager, WorkflowState};

use crate::Gate;
use crate::owner::OwnedJob;
use crate::state::Job;

impl OwnedJob {
    /// The prepared workflows of a part that need not wait any longer. They wait for cores,
    /// workers,
    /// and `setup()` elsewhere, but not for a datacenter that is silent.
    fn may_start(
        &self,
        job: &Job,
        part: PartIndex,
        is_silent: impl Fn(PartIndex) -> bool,
    ) -> Vec<WorkflowIndex> {
        let of =
            |part: PartIndex, index: usize| self.report(usize::from(part.0))?.workflows.get(index);
        let is_open = |part: &PartIndex| job.parts[usize::from(part.0)].1.is_none();
        let may_start = |index: &usize| {
            let all = || job.latest_parts().filter(is_open).filter(|part| !is_silent(*part));
            let is_ready = |part| {
                of(part, *index)
                    .is_some_and(|it| it.is_prepared || matches!(it.state, WorkflowState::Ended(_)))
            };
            let has_started = |part| of(part, *index).is_some_and(|it| it.started.is_some());
            of(part, *index).is_some_and(|it| it.is_prepared)
                && (all().all(is_ready) || job.latest_parts().any(has_started))
        };
        let indexes = (0..self.plan.workflows.len()).filter(may_start);
        indexes.filter_map(|index| u16::try_from(index).ok().map(WorkflowIndex)).collect()
    }
}

impl Gate {
    /// Sends each part what it must know of the others: at once if that has changed, and again
    /// after each `resend`.
    pub(super) fn sync_datacenters(&mut self, now: Time, job: JobId) {
        let (Some(state), Some(owned)) = (self.state.jobs.get(&job), self.owned_jobs.get(&job))
        else {
            return;
        };
        if state.parts.len() < 2 || state.parts.iter().all(|(_, end)| end.is_some()) {
            return;
        }
        let name = |part: PartIndex| &state.parts[usize::from(part.0)].0.datacenter;
        let is_silent = |part| self.datacenters.silence(now, name(part)).is_some();
        let way = |part| self.datacenters.one_way_latency(name(part));
        let farthest = state.latest_parts().map(way).max().unwrap_or_default();
        let (fence, extended_by) = (state.fence, owned.deadline() - owned.plan.run.deadline);
        let mut due = Vec::new();
        for index in state.latest_parts() {
            let (part, end) = (PartId { job, part: index }, &state.parts[usize::from(index.0)].1);
            let Some(report) = owned.report(usize::from(index.0)) else { continue };
            let Some(leader) = self.datacenters.leader_of(name(index)) else { continue };
            let mut messages = Vec::new();
            let orders = owned.pool_orders(state, index, is_silent);
            if !orders.is_empty() && end.as_ref().is_none_or(|end| !end.is_missing) {
                messages.push(GateToManager::SupplyPart { part, fence, orders });
            }
            let start = owned.may_start(state, index, is_silent);
            let own: Duration = report.share.deadline_extensions.iter().map(|it| it.by).sum();
            let lacks_time = own.max(report.extended_by) < extended_by
                && self.datacenters.revision(name(index)) >= hyperscale_wire::Revision::RECOVERY;
            if end.is_none() && (!start.is_empty() || lacks_time) {
                let start_in = farthest.saturating_sub(way(index));
                messages.push(GateToManager::AlignPart {
                    part,
                    fence,
                    start,
                    start_in,
                    extended_by,
                });
            }
            due.push((part, leader, messages));
        }
        for (part, leader, messages) in due {
            let resend = self.config.resend;
            let Some(known) = self.part_progress_mut(part) else { continue };
            if known.aligned.1 != messages || now >= known.aligned.0 + resend {
                known.aligned = (now, messages.clone());
                messages.into_iter().for_each(|message| self.send(leader, message));
            }
        }
    }
}
