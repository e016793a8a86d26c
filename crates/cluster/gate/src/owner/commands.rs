//! Turns the owner's commands for a part into messages to the leader of its datacenter.
//!
//! A *part* is the share of a job that runs in one datacenter. Each message carries the job's
//! fencing token (`fence`), with which the leader rejects the commands of a previous owner.

use std::time::Duration;

use hyperscale_model::{PartId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::{
    GateToManager, PartOffer, PartTerms, Resumption, StopMode, StopReason, Tenant,
};

use crate::Gate;
use crate::owner::decide::Command;
use crate::owner::loss::is_movable;
use crate::owner::{OwnedJob, PartProgress};
use crate::state::{Job, Target};
use crate::workflow_results::WorkflowResult;

impl Gate {
    /// Sends commands to the leader of a part's datacenter, and starts the wait for its response.
    pub(super) fn send_commands(&mut self, now: Time, part: PartId, commands: Vec<Command>) {
        let Some(state) = self.state.jobs.get(&part.job) else { return };
        let Some((target, _)) = state.parts.get(usize::from(part.part.0)) else { return };
        let Some(leader) = self.datacenters.leader_of(&target.datacenter) else { return };
        let Some(owned) = self.owned_jobs.get(&part.job) else { return };
        let Some(progress) = owned.parts.get(usize::from(part.part.0)) else { return };

        let fence = state.fence;
        let mut messages = Vec::new();
        let mut spilled_to = None;

        for command in commands {
            match command {
                Command::Update => messages.extend(self.update_messages(part, state, progress)),
                Command::Offer => {
                    let offer = self.part_offer(now, part, state, target, owned, progress);
                    messages.push(GateToManager::OfferPart(Box::new(offer)));
                }
                Command::Stop(reason, mode) => {
                    messages.push(GateToManager::StopPart { part, fence, reason, mode });
                }
                Command::Start(start_in) => {
                    messages.push(GateToManager::StartPart { part, fence, start_in });
                }
                Command::StopWorkflows => {
                    let stops = state
                        .stopped_workflows
                        .iter()
                        .filter(|(workflow, _)| progress.runs(*workflow));
                    messages.extend(stops.cloned().map(|(workflow, by)| {
                        GateToManager::StopWorkflow { part, fence, workflow, by }
                    }));
                }

                // The part only moves once its datacenter has reported it as returned.
                Command::GiveBack(to) => {
                    messages.push(GateToManager::StopPart {
                        part,
                        fence,
                        reason: StopReason::Returned,
                        mode: StopMode::Now,
                    });
                    spilled_to = Some(to);
                }
            }
        }

        if let Some(progress) = self.part_progress_mut(part) {
            progress.commanded_at = Some(now);
            progress.next_offer_at = None;
        }
        if let Some(to) = spilled_to {
            // The destination reports its free cores with a delay, so for a while, no other waiting
            // part is recalled for it.
            self.datacenters.on_spill(now, &to);
        }
        for message in messages {
            self.send(leader, message);
        }
    }

    /// The load changes and the results of workflows that a part's datacenter lacks.
    fn update_messages(
        &self,
        part: PartId,
        state: &Job,
        progress: &PartProgress,
    ) -> Vec<GateToManager> {
        let fence = state.fence;
        let mut messages = Vec::new();

        let steering = state.steering();
        if progress.is_accepted && !state.is_stopping() && !progress.is_steered(steering.version) {
            messages.push(GateToManager::SteerPart { part, fence, steering });
        }
        for WorkflowResult { workflow, status, published } in self.missing_workflow_results(part) {
            messages.push(GateToManager::SettleWorkflow {
                part,
                fence,
                workflow,
                status,
                published,
            });
        }
        messages
    }

    fn part_offer(
        &self,
        now: Time,
        part: PartId,
        state: &Job,
        target: &Target,
        owned: &OwnedJob,
        progress: &PartProgress,
    ) -> PartOffer {
        // A leader with a new ledger must refuse a part that may have run, instead of running it
        // again. Unless a part was replaced, a committed start implies that all parts were
        // accepted. `is_known` requests that refusal, and `is_starting` means that the start is
        // committed.
        let has_original_parts = target.cleanup.is_none()
            && state.latest_parts().chain(state.cleanup_parts()).count() == state.parts.len();
        let is_known = state.is_starting
            && (progress.is_accepted || progress.report.is_some() || has_original_parts);

        PartOffer {
            part,
            owner: self.config.node,
            fence: state.fence,
            plan: state.plan,
            slice: target.slice.clone(),
            rows: target.rows.clone(),
            // If datacenters share the load, a workflow waits for its dependencies in all of them.
            is_shared: self.is_shared(part.job) && target.cleanup.is_none(),
            window: self.config.window,
            secrets: owned.secrets.clone(),
            tenant: Tenant {
                client: Some(state.key.client.clone()),
                cores_max: self.config.allowances.cores.of(&state.key.client),
            },
            terms: self.terms(state, target, &owned.plan),
            is_known,
            // A part that takes over from a lost datacenter continues at that one's progress.
            resumes: target.inherited_workflows().map(|workflows| Resumption {
                job_time: self.elapsed(now, part.job),
                workflows: workflows.to_vec(),
            }),
        }
    }

    /// How a part cooperates with other datacenters.
    fn terms(&self, job: &Job, target: &Target, plan: &Plan) -> PartTerms {
        if target.cleanup.is_some() {
            return PartTerms::default(); // It runs alone.
        }

        let shares = job.latest_parts().count();
        PartTerms {
            work_pools: target.work_pools.clone(),
            start_wait: if shares > 1 { self.config.start_wait } else { Duration::ZERO },
            may_move: self.datacenters.count() > shares && is_movable(plan),
        }
    }
}
