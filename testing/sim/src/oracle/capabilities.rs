//! Checks that workers which cannot run a job neither get its work nor make it fail.

use std::time::Duration;

use hyperscale_manager::state::State;
use hyperscale_model::{AttemptId, EndStatus, FailureCause, NodeId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::InheritedProgress;

use super::{Oracle, WorldView};
use crate::host::{Host, Hosts};
use crate::invariant::{CheckResult, violation};

/// A leader must know of a worker that has had its lease for this long.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);

impl Oracle {
    /// Records since when each worker has had a lease and a link to its leader.
    pub(super) fn record_registrations(&mut self, world: WorldView<'_>) {
        for host in world.hosts.values() {
            if host.is_available(world.now) {
                self.available_since.entry(host.id).or_insert(world.now);
            } else {
                self.available_since.remove(&host.id);
            }
        }
    }

    /// LIV-3: no work is offered to a worker that has advertised that it cannot run it.
    pub(crate) fn on_offer(
        &mut self,
        now: Time,
        hosts: &Hosts,
        worker: &Host,
        attempt: AttemptId,
    ) -> CheckResult {
        if !self.offers.insert((attempt, worker.id)) {
            return Ok(()); // A repeated offer is not a new decision.
        }
        let Some(plan) = self.plan_of(attempt.shard.job) else { return Ok(()) };
        if worker.profile.can_run(plan) {
            return Ok(());
        }

        // A new part that no worker can run is offered anyway, to fail with the worker's advice.
        let has_run = self
            .attempts_of(attempt.shard.job)
            .any(|(id, truth)| id.shard.part == attempt.shard.part && truth.span.is_some());
        if !has_run && self.known_capable_worker(now, hosts, worker.dc_index, plan).is_none() {
            return Ok(());
        }

        Err(violation!(
            OffersMatchCapabilities,
            "{attempt} needs {:?}, and is offered to {}, which advertises {:?}",
            plan.needs,
            worker.id,
            worker.profile.capabilities
        ))
    }

    /// LIV-2: no workflow fails for lack of workers while its datacenter has a capable one.
    pub(super) fn check_placement_failures(
        &mut self,
        now: Time,
        hosts: &Hosts,
        dc_index: Option<usize>,
        state: &State,
    ) -> CheckResult {
        // If engines fail at random, capable workers can refuse a load until it is given up.
        if self.behavior.unprepared > 0.0 {
            return Ok(());
        }

        for (&id, part) in &state.parts {
            // A cleanup part inherits the ends of the other workflows, which were checked where
            // they ran.
            let cleanup = self.gates.jobs.get(&id.job).and_then(|job| job.cleanup(id.part));
            let inherited = cleanup.map_or(&[][..], |cleanup| &cleanup.workflows);

            for (index, workflow) in part.workflows.iter().enumerate() {
                let Some((status, _)) = &workflow.ended else { continue };
                if let EndStatus::Failed { cause: FailureCause::Placement { reasons } } = status
                    && !matches!(inherited.get(index), Some(InheritedProgress::Ended { .. }))
                    && self.unplaced_parts.insert(id)
                    && let Some(plan) = self.plan_of(id.job)
                    && let Some(worker) = self.known_capable_worker(now, hosts, dc_index, plan)
                {
                    return Err(violation!(
                        SurvivorsSuffice,
                        "{id} failed although {worker} can run it: {reasons:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn known_capable_worker(
        &self,
        now: Time,
        hosts: &Hosts,
        dc_index: Option<usize>,
        plan: &Plan,
    ) -> Option<NodeId> {
        let known = self.available_since.iter().filter(|(_, since)| now > **since + KNOWN_WITHIN);
        known
            .filter_map(|(worker, _)| hosts.get(worker))
            .find(|host| host.dc_index == dc_index && host.is_available_for(now, plan))
            .map(|host| host.id)
    }
}
